// Package enforce puts access rules into effect on one node: the ACL file, the cluster's rules, and the lists and groups of users. When one of
// them changes, it suspends the subscriptions that are no longer allowed. It also has the engine check its connections after a ban or a
// withdrawn credential. The engine's login check, which package node provides, decides which of them end.
package enforce

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Options are what an Enforcer needs of its node.
type Options struct {
	Node        string // the node's name
	Dir         datadir.Dir
	Meta        *raftstore.Store
	Gate        *gate.Gate
	Log, Always *slog.Logger // Always ignores the log level

	Config, LoadedConfig func() *config.Config // with and without the replicated layers
	Zones                func(*config.Config) map[string]engine.Zone
	Cite                 func(file string) acl.Citation // for rules that were translated from another file; it may return nil
	MembershipTime       func() time.Time               // the time by which memberships expire

	// These are closed when the plugins have started, when the listeners accept clients, and when the shutdown begins.
	Configured, Serving, Closing <-chan struct{}
}

// An Enforcer owns the access rules of a node. Its methods are safe for concurrent use.
type Enforcer struct {
	o      Options
	engine *engine.Engine

	rules       accessRules
	loaded      chan struct{} // signals that the ACL file in use may have changed
	lists       *accesslist.Follower
	groups      *accesslist.GroupFollower
	revisions   revisions
	revocations *revocations
}

// New reads the ACL file. A file that only a runtime value names closes the node instead of failing the start, because only a running node
// can undo that value.
func New(o Options) (*Enforcer, error) {
	e, name := &Enforcer{o: o}, o.Config().Path(config.ACLFileKey)
	e.rules.style, e.rules.cite = accesslist.StyleOf(o.Config()), o.Cite
	_, err := e.rules.load(name)
	if err == nil {
		return e, nil
	}
	if name == o.LoadedConfig().Path(config.ACLFileKey) {
		return nil, err
	}
	standIn := newACLStandIn(fmt.Errorf(`%v; fix the file and run lacewing ctl acl reload, or run "lacewing ctl config unset %s"`, err, config.ACLFileKey))
	standIn.stamp = reloader.Stamp(name)
	e.rules.current.Store(standIn)
	return e, nil
}

// Attach gives the access rules to a new engine, and tells it when they last changed. It must precede all other methods.
func (e *Enforcer) Attach(to *engine.Engine) {
	e.engine = to
	e.engine.AddAuthorizer(access.Authorizer, -1, &e.rules) // checked after the authorizers of plugins
	e.engine.OnImpliedFilters(e.Revise)
	e.revocations = newRevocations(e.engine, e.o.Meta)
	e.revisions.pending = make(chan struct{}, 1)
	e.rules.view, e.lists = e.o.Meta.View, accesslist.NewFollower(e.engine, e.o.Meta.View)
	e.rules.now, e.groups = e.o.MembershipTime, accesslist.NewGroupFollower(e.engine, e.o.Meta, e.o.MembershipTime)
	e.rules.configure(e.o.Config())
	latest, _ := e.o.Meta.View().AccessRules()
	e.rules.loadCluster(latest)
	e.loaded = make(chan struct{}, 1)
	e.checkACLFile()
	e.reportInvalidRules()

	stamp, err := os.ReadFile(e.o.Dir.File(datadir.AccessStampFile))
	stamped, at, _ := strings.Cut(strings.TrimSpace(string(stamp)), " ")
	e.revisions.hasImplied = strings.Contains(stamped, impliedStamp)
	checksum, changed := e.accessChecksum(), latest.Time
	if err == nil {
		if changed, err = strconv.ParseInt(at, 10, 64); err != nil || stamped != checksum {
			changed = time.Now().UnixNano()
		}
	}
	if stamped != checksum || err != nil {
		e.writeAccessStamp(checksum, changed)
	}
	changed = max(changed, e.o.Meta.View().AccessListsChanged())                               // the node may have stopped before it had applied a list
	if end, exists := e.o.Meta.View().LastMembershipEnd(e.o.MembershipTime().Unix()); exists { // or before a membership expired
		changed = max(changed, time.Unix(end, 0).UnixNano())
	}
	e.revisions.checksum = checksum
	if changed != 0 && e.rules.inEffect().invalid == nil {
		e.engine.ReviseAccess(&e.rules, time.Unix(0, changed))
		e.revisions.pending <- struct{}{}
	}
}

// Run applies changed rules and revocations, from whichever node they come, until ctx ends. Each goroutine has one job, so that a slow
// one, such as a check that waits for a database, delays no other.
func (e *Enforcer) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() { Follow(ctx, e.o.Meta, raftstore.AccessRules, e.applyClusterRules) })
	jobs.Go(func() { Follow(ctx, e.o.Meta, raftstore.AccessLists, e.ApplyLists) })
	jobs.Go(func() { e.lists.Run(ctx, e.reviserOfUsers(ctx)) })
	jobs.Go(func() { Follow(ctx, e.o.Meta, raftstore.Bans, e.revocations.applyBans) })
	jobs.Go(func() { Follow(ctx, e.o.Meta, raftstore.Revocations, e.revocations.requestScan) })
	jobs.Go(func() { e.revocations.scanLoop(ctx) })
	jobs.Go(func() { e.followACLFile(ctx) })
	for {
		select {
		case <-e.revisions.pending:
			_ = e.RecheckSubscriptions(ctx) // it fails only when the node stops
		case <-ctx.Done():
			return
		}
	}
}

// FollowGroups applies the changes of groups, until ctx ends. It must begin before the links open, because an offline session must not
// queue what the other nodes then send, or miss it, by groups that are out of date.
func (e *Enforcer) FollowGroups(ctx context.Context) { e.groups.Run(ctx, e.reviserOfUsers(ctx)) }

// Chain returns the lists, the groups and the rules that are in effect.
func (e *Enforcer) Chain() accesslist.Chain { return e.rules.chain() }

// RulesInEffect returns the cluster's rules, or else those of the ACL file.
func (e *Enforcer) RulesInEffect() access.RuleSet { return e.rules.inEffect().describe() }

// LogRules logs which rules are in use, regardless of the log level.
func (e *Enforcer) LogRules() {
	log, set := e.o.Always, e.rules.inEffect()
	switch file := e.rules.current.Load().file; {
	case set.version > 0 && file != "":
		log.Warn("using the cluster's access rules: the ACL file is ignored", "version", set.version, "rules", set.Len(), "file", file)
	case set.version > 0:
		log.Info("using the cluster's access rules", "version", set.version, "rules", set.Len())
	case set.invalid != nil:
		log.Error("rejecting all clients", "err", set.invalid)
	case set.file == "":
		log.Info("no ACL file: using the built-in access rules", "key", config.ACLFileKey, "looked_for", e.defaultACLPaths())
	case set.Len() == 0 && e.o.Config().IsTranslatedFile(config.ACLFileKey):
		log.Info("the configuration of EMQX 5 has no local access rules", "acl_nomatch", e.o.Config().String("mqtt.acl_nomatch"))
	case set.Len() == 0:
		log.Warn("ACL file contains no rules: acl_nomatch applies unless a plugin decides", "file", set.file, "acl_nomatch", e.o.Config().String("mqtt.acl_nomatch"))
	default:
		log.Info("ACL file loaded", "file", set.file, "rules", set.Len())
	}
	for _, warning := range Warnings(set.describe(), e.o.Config()) {
		log.Warn("questionable rule in the ACL file", "detail", warning)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Follow calls apply now and after each change of a table, until ctx ends.
func Follow(ctx context.Context, meta *raftstore.Store, table raftstore.Table, apply func()) {
	for {
		changed := meta.Watch(table)
		apply()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
