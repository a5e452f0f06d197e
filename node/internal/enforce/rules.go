package enforce

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ruleSet is one version of the ACL file or of the cluster's rules.
type ruleSet struct {
	*acl.Rules
	text   []byte
	digest string

	file  string // absolute path; "" for the built-in rules and the cluster's
	stamp string

	version int   // of the cluster's rules; otherwise 0
	invalid error // why the cluster's rules could not be parsed, or that the file is lost; Rules then denies everything
}

// describe returns s in the form of the access service.
func (s *ruleSet) describe() access.RuleSet {
	source := lacewing.RulesBuiltIn
	if s.version > 0 {
		source = lacewing.RulesFromCluster
	} else if s.file != "" {
		source = lacewing.RulesFromFile
	}
	return access.RuleSet{Rules: s.Rules, Source: source, Text: s.text, File: s.file, Digest: s.digest, Version: s.version, Invalid: s.invalid}
}

// accessRules is the authorizer of the users' lists, and then of the cluster's rules or, if the cluster has none, of the ACL
// file. It is checked after those of the plugins.
type accessRules struct {
	current atomic.Pointer[ruleSet]        // the ACL file
	mu      sync.Mutex                     // held from reading a file until its rules are in use
	lost    atomic.Pointer[ruleSet]        // replaces the built-in rules if it is not nil; see checkACLFile
	cite    func(file string) acl.Citation // set before the ACL file is first loaded

	cluster   atomic.Pointer[ruleSet] // nil if the ACL file applies
	clusterMu sync.Mutex              // held from reading the metadata until its rules are in use; taken before mu

	view       func() raftstore.View // has the lists, which are checked before the other rules
	listsOff   atomic.Bool           // mqtt.user_acl is off
	noDollar   atomic.Bool           // replaces the field of style
	groupIndex accesslist.GroupIndex
	now        accesslist.Clock
	style      accesslist.Style // set before the ACL file is first loaded
}

// inEffect returns the rules that decide.
func (a *accessRules) inEffect() *ruleSet {
	return cmp.Or(a.cluster.Load(), a.lost.Load(), a.current.Load())
}

// denyAll returns rules with the given name that deny everything.
func denyAll(name string) *acl.Rules {
	rules, _ := acl.Parse(name, strings.NewReader("{deny, all}.")) // always valid
	return rules
}

// chain returns the lists, followed by the rules in effect.
func (a *accessRules) chain() accesslist.Chain {
	c := accesslist.Chain{View: a.view(), Disabled: a.listsOff.Load(), Now: a.now, Next: a.inEffect().Rules, Style: a.style, Index: &a.groupIndex}
	c.Style.NoDollar = a.noDollar.Load()
	return c
}

// configure applies the keys that can change at runtime.
func (a *accessRules) configure(cfg *config.Config) {
	a.listsOff.Store(!cfg.Bool(access.ListsKey))
	a.noDollar.Store(accesslist.StyleOf(cfg).NoDollar)
}

// parseFile reads a file of rules. A missing file of the default name gives the built-in rules of a node that has the given style.
func parseFile(style accesslist.Style, name string) (*ruleSet, error) {
	set := &ruleSet{stamp: reloader.Stamp(name)}
	text, from, err := access.ReadFile(name, style.BuiltIn)
	if err != nil {
		return nil, &startup.Error{What: "ACL file " + startup.Absolute(name) + " cannot be read", Err: config.FileError(err), Code: startup.ExitConfig}
	}
	if set.Rules, err = acl.Parse(from, strings.NewReader(text)); err != nil {
		return nil, &startup.Error{What: "ACL file", Err: err, Code: startup.ExitConfig}
	}
	set.text, set.digest = []byte(text), set.Digest()
	if from != access.BuiltInRules {
		set.file = startup.Absolute(name)
	}
	return set, nil
}

func (a *accessRules) parse(name string) (*ruleSet, error) {
	set, err := parseFile(a.style, name)
	if err == nil && a.cite != nil {
		set.SetCitation(a.cite(name))
	}
	return set, err
}

// load switches to the named file and returns the previous rules. After an error the previous rules stay in use.
func (a *accessRules) load(name string) (previous *ruleSet, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	next, err := a.parse(name)
	if err != nil {
		return nil, err
	}
	return a.current.Swap(next), nil
}

// reload is like load, for a file that is already configured.
func (a *accessRules) reload(name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	next, err := a.next(name)
	if err == nil {
		a.current.Store(next)
	}
	return err
}

// next reads a new version of the file. It rejects a file that is missing or has lost all of its rules, because that is
// more often a failed copy than an intent to allow everything.
func (a *accessRules) next(name string) (*ruleSet, error) {
	current, lost := a.current.Load(), a.lost.Load()
	next, err := a.parse(name)
	switch {
	case err != nil:
		return nil, err
	case next.file == "" && lost != nil:
		return nil, fmt.Errorf("%w: %w", ErrNoFile, lost.invalid)
	case next.file == "" && current.file == "":
		return nil, fmt.Errorf("%w, so the built-in rules stay in use; create %s or set %s", ErrNoFile, startup.Absolute(name), config.ACLFileKey)
	case next.file == "":
		return nil, fmt.Errorf("ACL file %s no longer exists; the previous rules stay in use", current.file)
	case next.Len() == 0 && current.Len() > 0:
		return nil, fmt.Errorf("ACL file %s contains no rules; the previous rules stay in use (to allow everything, write {allow, all}.)", next.file)
	}
	return next, nil
}

// loadCluster switches to a version of the cluster's rules, or to the ACL file if the version has no text. If this
// release cannot parse the rules, everything is denied.
func (a *accessRules) loadCluster(v raftstore.AccessVersion) {
	if len(v.Text) == 0 {
		a.cluster.Store(nil)
		return
	}
	set := &ruleSet{version: v.Number, text: v.Text}
	name := fmt.Sprintf("cluster rules (version %d)", v.Number)
	if set.Rules, set.invalid = acl.Parse(name, bytes.NewReader(v.Text)); set.invalid != nil {
		set.Rules = denyAll("unreadable " + name)
	}
	set.digest = set.Digest()
	a.cluster.Store(set)
}

// changed returns the stamp of the named file if it differs from the version in use, and "" otherwise.
func (a *accessRules) changed(name string) string {
	if now := reloader.Stamp(name); now != a.current.Load().stamp {
		return now
	}
	return ""
}

// Authorize implements engine.Authorizer.
func (a *accessRules) Authorize(c *engine.ClientInfo, action engine.Action, topic string) engine.Verdict {
	return a.chain().Authorize(c, action, topic)
}

var (
	_ engine.RuleLister  = (*accessRules)(nil)
	_ engine.OptionAware = (*accessRules)(nil)
	_ engine.Cheap       = (*accessRules)(nil)
	_ engine.GroupAware  = (*accessRules)(nil)
)

// OptionDependent implements engine.OptionAware.
func (a *accessRules) OptionDependent() bool { return a.chain().OptionDependent() }

// AuthorizeWith implements engine.OptionAware.
func (a *accessRules) AuthorizeWith(c *engine.ClientInfo, action engine.Action, topic string, qos packet.QoS, retain bool) engine.Verdict {
	return a.chain().AuthorizeWith(c, action, topic, qos, retain)
}

// IsCheap implements engine.Cheap.
func (a *accessRules) IsCheap() bool { return a.chain().IsCheap() }

// AppendRules implements engine.RuleLister.
func (a *accessRules) AppendRules(rules []engine.TopicRule, c *engine.ClientInfo) []engine.TopicRule {
	return a.chain().AppendRules(rules, c)
}

// DecidesReplay implements engine.ReplayAware.
func (a *accessRules) DecidesReplay() bool { return true }

// Confines implements engine.AllowList.
func (a *accessRules) Confines(c *engine.ClientInfo) bool { return a.chain().Confines(c) }

// IsMember implements engine.GroupAware.
func (a *accessRules) IsMember(username string) bool { return a.chain().IsMember(username) }

// IsSuperuser implements engine.GroupAware.
func (a *accessRules) IsSuperuser(username string) bool { return a.chain().IsSuperuser(username) }

// SplitGroups implements engine.GroupAware.
func (a *accessRules) SplitGroups() (groups, others engine.Authorizer) {
	return a.chain().SplitGroups()
}

// RuleFor implements engine.RuleNamer.
func (a *accessRules) RuleFor(c *engine.ClientInfo, r engine.AccessRequest) string {
	return a.chain().RuleFor(c, r)
}

// GrantsByName implements engine.NameDependent.
func (a *accessRules) GrantsByName(chosen engine.Names) bool { return a.chain().GrantsByName(chosen) }

// Needs implements engine.FactDependent.
func (a *accessRules) Needs(c *engine.ClientInfo, action engine.Action, topic string, missing engine.Facts, verdict engine.Verdict) engine.Facts {
	return a.chain().Needs(c, action, topic, missing, verdict)
}
