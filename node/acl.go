package node

import (
	"cmp"
	"context"
	"errors"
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
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var errNoACLFile = errors.New("there is no ACL file to reload")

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

// accessRules is the authorizer of the users' lists, and then of the cluster's rules or, if the cluster has none, of the ACL
// file. It is checked after those of the plugins.
type accessRules struct {
	current  atomic.Pointer[ruleSet]        // the ACL file
	mu       sync.Mutex                     // held from reading a file until its rules are in use
	lost     atomic.Pointer[ruleSet]        // replaces the built-in rules if it is not nil; see checkACLFile
	reloaded chan struct{}                  // signals that mosquitto's files were reloaded
	cite     func(file string) acl.Citation // set before the ACL file is first loaded
	loaded   chan struct{}                  // signals that current may have changed

	cluster   atomic.Pointer[ruleSet] // nil if the ACL file applies
	clusterMu sync.Mutex              // held from reading the metadata until its rules are in use; taken before mu

	view       func() raftstore.View // has the lists, which are checked before the other rules
	listsOff   atomic.Bool           // mqtt.user_acl is off
	noDollar   atomic.Bool           // replaces the field of style
	lists      *accesslist.Follower
	groups     *accesslist.GroupFollower
	groupIndex accesslist.GroupIndex
	now        accesslist.Clock
	style      accesslist.Style // set before the ACL file is first loaded

	revisions   revisions
	revocations *revocations
}

// inEffect returns the rules that decide.
func (a *accessRules) inEffect() *ruleSet {
	return cmp.Or(a.cluster.Load(), a.lost.Load(), a.current.Load())
}

// fileInEffect implements backup.Options.ACLFile.
func (a *accessRules) fileInEffect() (path string, text []byte) {
	set := a.inEffect()
	return set.file, set.text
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

// parseACLFile reads a file of rules. A missing file of the default name gives the built-in rules.
func parseACLFile(name string) (*ruleSet, error) {
	return parseACLFileFor(accesslist.Style{BuiltIn: acl.DefaultText}, name)
}

// parseACLFileFor is parseACLFile with the built-in rules of a node that has the given style.
func parseACLFileFor(style accesslist.Style, name string) (*ruleSet, error) {
	set := &ruleSet{stamp: stampFiles(name)}
	text, from, err := access.ReadFile(name, style.BuiltIn)
	if err != nil {
		return nil, &StartError{What: "ACL file " + startup.Absolute(name) + " cannot be read", Err: config.FileError(err), Code: ExitConfig}
	}
	if set.Rules, err = acl.Parse(from, strings.NewReader(text)); err != nil {
		return nil, &StartError{What: "ACL file", Err: err, Code: ExitConfig}
	}
	set.text, set.digest = []byte(text), set.Digest()
	if from != access.BuiltInRules {
		set.file = startup.Absolute(name)
	}
	return set, nil
}

func (a *accessRules) parse(name string) (*ruleSet, error) {
	set, err := parseACLFileFor(a.style, name)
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
		return nil, fmt.Errorf("%w: %w", errNoACLFile, lost.invalid)
	case next.file == "" && current.file == "":
		return nil, fmt.Errorf("%w, so the built-in rules stay in use; create %s or set %s", errNoACLFile, startup.Absolute(name), config.ACLFileKey)
	case next.file == "":
		return nil, fmt.Errorf("ACL file %s no longer exists; the previous rules stay in use", current.file)
	case next.Len() == 0 && current.Len() > 0:
		return nil, fmt.Errorf("ACL file %s contains no rules; the previous rules stay in use (to allow everything, write {allow, all}.)", next.file)
	}
	return next, nil
}

// changed returns the stamp of the named file if it differs from the version in use, and "" otherwise.
func (a *accessRules) changed(name string) string {
	if now := stampFiles(name); now != a.current.Load().stamp {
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

// ReloadACL reloads the ACL file and suspends the subscriptions that it denies. A file that is missing, cannot be parsed
// or has lost all of its rules is an error and changes nothing. So is a reload while the cluster's rules are in use.
func (n *Node) ReloadACL(ctx context.Context) error {
	if set := n.acl.cluster.Load(); set != nil {
		n.reportReload("acl", nil)
		return fmt.Errorf("%w: version %d of the cluster's access rules is in use; to change them, run: lacewing ctl acl import FILE", errNoACLFile, set.version)
	}
	if n.Config().IsTranslatedFile(config.ACLFileKey) && n.conf.load != nil { // the rules depend on all files of the translation
		if err := n.ReloadConfig(ctx); err != nil || n.Config().Mosquitto() != nil {
			return err
		}
	}
	if err := n.reportReload("acl", n.acl.reload(n.Config().Path(config.ACLFileKey))); err != nil {
		return err
	}
	n.reviseAccess()
	n.engine.RefreshAccess()
	n.logACL()
	_ = n.recordACLFile(ctx) // followACLFile repeats it
	return n.recheckSubscriptions(ctx)
}

// Precheck implements settings.Host.
func (n controlled) Precheck(next *config.Config) (found settings.Findings) {
	if name := next.Path(config.ACLFileKey); name != n.Config().Path(config.ACLFileKey) {
		if _, err := parseACLFile(name); err != nil {
			found.ACLFileError = err.Error()
		}
	}
	return found
}

// logACL logs which rules are in use, regardless of the log level.
func (n *Node) logACL() {
	log, set := n.logging.Always, n.acl.inEffect()
	switch file := n.acl.current.Load().file; {
	case set.version > 0 && file != "":
		log.Warn("using the cluster's access rules: the ACL file is ignored", "version", set.version, "rules", set.Len(), "file", file)
	case set.version > 0:
		log.Info("using the cluster's access rules", "version", set.version, "rules", set.Len())
	case set.invalid != nil:
		log.Error("rejecting all clients", "err", set.invalid)
	case set.file == "":
		log.Info("no ACL file: using the built-in access rules", "key", config.ACLFileKey, "looked_for", n.defaultACLPaths())
	case set.Len() == 0 && n.Config().IsTranslatedFile(config.ACLFileKey):
		log.Info("the configuration of EMQX 5 has no local access rules", "acl_nomatch", n.Config().String("mqtt.acl_nomatch"))
	case set.Len() == 0:
		log.Warn("ACL file contains no rules: acl_nomatch applies unless a plugin decides", "file", set.file, "acl_nomatch", n.Config().String("mqtt.acl_nomatch"))
	default:
		log.Info("ACL file loaded", "file", set.file, "rules", set.Len())
	}
	for _, warning := range set.warningsFor(n.Config()) {
		log.Warn("questionable rule in the ACL file", "detail", warning)
	}
}

// warningsFor returns the warnings about the rules. Those that a mosquitto.conf has become are redundant by design, and nobody edits them.
func (s *ruleSet) warningsFor(cfg *config.Config) []string {
	if s.file != "" && cfg.Mosquitto() != nil && cfg.IsTranslatedFile(config.ACLFileKey) {
		return nil
	}
	return s.Warnings()
}

// enforcer adapts a Node to access.Enforcer.
type enforcer struct{ n *Node }

func (e enforcer) ApplyRules() {
	e.n.applyClusterRules()
	e.n.reviseAccess() // an admin may have accepted the built-in rules
}

func (e enforcer) ApplyLists() { e.n.applyLists() }

func (e enforcer) ReviseUsers(ctx context.Context, usernames []string) error {
	if isClosed(e.n.serving) { // otherwise the follower of the lists checks the sessions once the node serves
		among, isConcerned := accesslist.Concerned(usernames)
		e.n.reviseUsers(ctx, among, isConcerned)
	}
	return ctx.Err()
}

func (e enforcer) AwaitGroups(ctx context.Context) error {
	if !isClosed(e.n.configured) { // the follower checks the sessions once the plugins run
		return nil
	}
	return e.n.acl.groups.Await(ctx)
}

func (e enforcer) Chain() accesslist.Chain { return e.n.acl.chain() }

func (e enforcer) ApplyBans() { e.n.acl.revocations.applyBans() }

func (e enforcer) AwaitScan(ctx context.Context, index uint64) error {
	return e.n.acl.revocations.awaitScan(ctx, index)
}

func (e enforcer) RecheckSubscriptions(ctx context.Context) error {
	return e.n.recheckSubscriptions(ctx)
}

func (e enforcer) RulesInEffect() access.RuleSet {
	s, source := e.n.acl.inEffect(), lacewing.RulesBuiltIn
	if s.version > 0 {
		source = lacewing.RulesFromCluster
	} else if s.file != "" {
		source = lacewing.RulesFromFile
	}
	return access.RuleSet{Rules: s.Rules, Source: source, Text: s.text, File: s.file, Digest: s.digest, Version: s.version, Invalid: s.invalid}
}

func (e enforcer) FileRules() *acl.Rules {
	if set, err := e.n.acl.next(e.n.Config().Path(config.ACLFileKey)); err == nil {
		return set.Rules
	}
	return e.n.acl.current.Load().Rules // as in applyClusterRules
}

func (e enforcer) PasswordFile() access.PasswordFile {
	if m := e.n.LoadedConfig().Mosquitto(); m != nil {
		return access.PasswordFile{Path: m.PasswordFile, Users: e.n.fileUsers()}
	}
	return access.PasswordFile{}
}

func (e enforcer) CRLDigests() (all []string) {
	for _, c := range e.n.crls.All() {
		all = append(all, c.Lists().Digest())
	}
	return all
}

func (e enforcer) ClientCAs() map[string]string {
	all := map[string]string{}
	for _, c := range e.n.listeners.Certificates() {
		if description := c.DescribeClientCAs(); description != "" {
			all[c.Files.Origin] = description
		}
	}
	return all
}
