package enforce

import (
	"bytes"
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file applies changes to the clients that already have access.

// Revise applies the rules in effect to the clients that already have access, if the rules have changed. The
// subscriptions are checked in the background.
func (e *Enforcer) Revise() {
	r := &e.revisions
	r.mu.Lock()
	defer r.mu.Unlock()
	e.rules.configure(e.o.Config())
	e.checkACLFile()
	signal(e.loaded)
	if isClosed(e.o.Configured) && !isClosed(e.o.Closing) { // a plugin that stops and starts with the node changes nothing
		r.hasImplied = e.engine.HasImpliedFilters()
	}
	checksum, now := e.accessChecksum(), time.Now()
	if checksum == r.checksum {
		return
	}
	r.checksum = checksum
	if e.rules.inEffect().invalid != nil { // denying everything is a precaution, and no reason to suspend subscriptions
		e.engine.ReviseAccess(nil, now)
		return
	}
	e.engine.ReviseAccess(&e.rules, now)
	signal(r.pending)
	e.writeAccessStamp(checksum, now.UnixNano())
}

// RecheckSubscriptions suspends the subscriptions that the rules in effect deny. It waits until the node serves, because
// until then the plugins that could allow a subscription may not be running.
func (e *Enforcer) RecheckSubscriptions(ctx context.Context) error {
	select {
	case <-e.o.Serving:
	case <-ctx.Done():
		return ctx.Err()
	}
	return e.engine.RecheckSubscriptions(ctx)
}

// ApplyLists applies the changes of the users' lists and of the superuser flags to the clients that already have access.
func (e *Enforcer) ApplyLists() {
	e.lists.Apply()
	e.Revise()
}

// reviserOfUsers returns a function that suspends the subscriptions that changed lists or groups deny. The plugins that could allow them
// must be running when it is called.
func (e *Enforcer) reviserOfUsers(ctx context.Context) func(among []string, changed func(username string) bool) {
	return func(among []string, changed func(string) bool) {
		if e.rules.inEffect().invalid != nil { // the engine may not know that yet, and must suspend nothing for a precaution
			e.Revise()
		}
		_ = e.engine.ReviseUsers(ctx, &e.rules, among, changed) // it fails only when the node stops
	}
}

// applyClusterRules switches to the latest version of the cluster's access rules.
func (e *Enforcer) applyClusterRules() {
	a := &e.rules
	a.clusterMu.Lock()
	defer a.clusterMu.Unlock()
	latest, inUse := e.o.Meta.View().AccessRules()
	if current := a.cluster.Load(); current == nil && !inUse ||
		current != nil && current.version == latest.Number && bytes.Equal(current.text, latest.Text) {
		return
	}
	if name := e.o.Config().Path(config.ACLFileKey); !inUse && a.changed(name) != "" {
		if err := a.reload(name); err != nil {
			e.o.Log.Error("cannot reload the ACL file: using the version that was loaded earlier", "err", err)
		}
	}
	a.loadCluster(latest)
	e.Revise()
	e.reportInvalidRules()
	e.LogRules()
}

func (e *Enforcer) reportInvalidRules() {
	summary := ""
	if set := e.rules.cluster.Load(); set != nil && set.invalid != nil {
		summary = set.invalid.Error() + "; upgrade this node or roll the rules back"
	}
	admin.SetAlarm(e.engine.Alarms(), alarm.AccessRulesInvalid.New(summary))
}

// ApplyStored puts the latest stored rules, lists and superuser flags into effect.
func (e *Enforcer) ApplyStored() {
	e.applyClusterRules()
	e.ApplyLists()
}

// ApplyRules puts the latest stored rules into effect.
func (e *Enforcer) ApplyRules() {
	e.applyClusterRules()
	e.Revise() // an admin may have accepted the built-in rules
}

// ReviseUsers checks the subscriptions against the lists of the given users, which ApplyLists has applied. The error is that of ctx.
func (e *Enforcer) ReviseUsers(ctx context.Context, usernames []string) error {
	if isClosed(e.o.Serving) { // otherwise the follower of the lists checks the sessions once the node serves
		e.reviserOfUsers(ctx)(accesslist.Concerned(usernames))
	}
	return ctx.Err()
}

// AwaitGroups waits until the latest stored groups apply, also to subscriptions. The error is that of ctx.
func (e *Enforcer) AwaitGroups(ctx context.Context) error {
	if !isClosed(e.o.Configured) { // the follower checks the sessions once the plugins run
		return nil
	}
	return e.groups.Await(ctx)
}
