package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// defaultACLFile is the default of mqtt.acl_file. A file of that name need not exist.
const defaultACLFile = "etc/acl.conf"

// builtInRules is the name of the default rules in messages.
const builtInRules = "built-in rules"

var errNoACLFile = errors.New("there is no ACL file to reload")

// ruleSet is one version of the ACL file.
type ruleSet struct {
	*acl.Rules
	file  string // absolute path; "" for the built-in rules
	stamp string
}

// aclFile is the authorizer of the ACL file. It is checked after those of the plugins.
type aclFile struct {
	current atomic.Pointer[ruleSet]
	mu      sync.Mutex // held from reading a file until its rules are in use
}

// parseACLFile reads a file of rules. A missing file of the default name gives the built-in rules.
func parseACLFile(name string) (*ruleSet, error) {
	set := &ruleSet{stamp: stampFiles(name)}
	text, from, err := readRules(name)
	if err != nil {
		return nil, &StartError{What: "ACL file " + name + " cannot be read", Err: startup.Cause(err), Code: ExitConfig}
	}
	if set.Rules, err = acl.Parse(from, strings.NewReader(text)); err != nil {
		return nil, &StartError{What: "ACL file", Err: err, Code: ExitConfig}
	}
	if from != builtInRules {
		set.file = absolute(name)
	}
	return set, nil
}

// readRules returns the text of an ACL file and its name for messages.
func readRules(name string) (text, from string, err error) {
	file, err := os.ReadFile(name)
	text, from = acl.DefaultText, builtInRules
	if err == nil {
		from = name
		text, err = config.Text(file)
	} else if errors.Is(err, fs.ErrNotExist) && name == defaultACLFile {
		err = nil
	}
	return text, from, err
}

// load switches to the named file and returns the previous rules. After an error the previous rules stay in use.
func (a *aclFile) load(name string) (previous *ruleSet, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	next, err := parseACLFile(name)
	if err != nil {
		return nil, err
	}
	return a.current.Swap(next), nil
}

// reload is like load, for a file that is already configured. It rejects a file that is missing or has lost all of
// its rules, because that is more often a failed copy than an intent to allow everything.
func (a *aclFile) reload(name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	current := a.current.Load()
	next, err := parseACLFile(name)
	switch {
	case err != nil:
		return err
	case next.file == "" && current.file == "":
		return fmt.Errorf("%w, so the built-in rules stay in use; create %s or set %s", errNoACLFile, absolute(name), aclKey)
	case next.file == "":
		return fmt.Errorf("ACL file %s no longer exists; the previous rules stay in use", current.file)
	case next.Len() == 0 && current.Len() > 0:
		return fmt.Errorf("ACL file %s contains no rules; the previous rules stay in use (to allow everything, write {allow, all}.)", next.file)
	}
	a.current.Store(next)
	return nil
}

// changed returns the stamp of the named file if it differs from the version in use, and "" otherwise.
func (a *aclFile) changed(name string) string {
	if now := stampFiles(name); now != a.current.Load().stamp {
		return now
	}
	return ""
}

// Authorize implements engine.Authorizer.
func (a *aclFile) Authorize(c *engine.ClientInfo, action engine.Action, topic string) engine.Verdict {
	return a.current.Load().Authorize(c, action, topic)
}

// RuleFor implements engine.RuleNamer.
func (a *aclFile) RuleFor(c *engine.ClientInfo, action engine.Action, topic string) string {
	return a.current.Load().RuleFor(c, action, topic)
}

// ReloadACL reloads the ACL file. A file that is missing, cannot be parsed or has lost all of
// its rules is an error and changes nothing. Decisions that a connection has cached apply until
// they expire (acl_cache_ttl) or are cleared through the API.
func (n *Node) ReloadACL(context.Context) error {
	if err := n.acl.reload(n.Config().Path(aclKey)); err != nil {
		return err
	}
	n.logACL()
	return nil
}

// logACL logs which rules are in use, regardless of the log level.
func (n *Node) logACL() {
	log, set := n.logging.always, n.acl.current.Load()
	switch {
	case set.file == "":
		log.Info("no ACL file: using the built-in access rules", "key", aclKey, "looked_for", absolute(defaultACLFile))
	case set.Len() == 0:
		log.Warn("ACL file contains no rules: acl_nomatch applies unless a plugin decides", "file", set.file, "acl_nomatch", n.Config().String("mqtt.acl_nomatch"))
	default:
		log.Info("ACL file loaded", "file", set.file, "rules", set.Len())
	}
	for _, warning := range set.Warnings() {
		log.Warn("questionable rule in the ACL file", "detail", warning)
	}
}
