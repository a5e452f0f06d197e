package enforce

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The default ACL file need not exist, and the built-in rules allow nearly everything. The metadata therefore records which nodes use
// a file, and such a node does not fall back to the built-in rules.

// aclRecordTimeout limits one attempt to write that record, and is the pause before the next.
const aclRecordTimeout = 2 * time.Second

// newACLStandIn returns rules that deny everything in place of an ACL file.
func newACLStandIn(reason error) *ruleSet {
	rules := denyAll("missing ACL file")
	return &ruleSet{Rules: rules, digest: rules.Digest(), invalid: reason}
}

// checkACLFile makes the node reject clients and deny every topic while it lacks the ACL file that it needs. It is called before the
// node serves, or with revisions.mu held.
func (e *Enforcer) checkACLFile() {
	reason := e.findMissingACLFile()
	if reason == nil && e.rules.lost.Load() == nil {
		return
	}
	var standIn *ruleSet
	summary := ""
	if reason != nil {
		standIn = newACLStandIn(reason)
		summary = reason.Error()
	}
	e.rules.lost.Store(standIn)
	e.o.Gate.Set(gate.ACLMissing, reason)
	admin.SetAlarm(e.engine.Alarms(), alarm.ACLFileMissing.New(summary))
}

func (e *Enforcer) findMissingACLFile() error {
	view := e.o.Meta.View()
	current := e.rules.current.Load()
	switch _, hasClusterRules := view.AccessRules(); {
	case hasClusterRules:
		return nil
	case current.invalid != nil:
		return current.invalid
	case current.file != "":
		return e.checkACLRules(current)
	case view.UsesACLFile(e.o.Meta.NodeID(), e.o.Node):
		return fmt.Errorf("no ACL file exists at any of these paths: %s; "+
			"put it there and run lacewing ctl acl reload, or accept the built-in rules with lacewing ctl acl rollback 0", e.defaultACLPaths())
	}
	return nil
}

// anyACLFile stands for the file of a new member, which must have rules wherever it is.
const anyACLFile = "*"

// RequireRules records that a new member needs an ACL file with rules, if the other members use files. Theirs may all be empty,
// which leaves every decision to the plugins. ofMembers asks the members for their rules.
func (e *Enforcer) RequireRules(ctx context.Context, ofMembers func(context.Context) (lacewing.AccessRules, error)) error {
	view, members, own := e.o.Meta.View(), e.o.Meta.Members(), e.rules.current.Load()
	usesFile := func(m raftstore.Member) bool { return m.ID != e.o.Meta.NodeID() && view.UsesACLFile(m.ID, m.Name) }
	_, hasClusterRules := view.AccessRules()
	hasOwnRules := own.file != "" && own.Len() > 0
	if hasClusterRules || hasOwnRules || e.o.Meta.IsFounder() || !slices.ContainsFunc(members, usesFile) {
		return nil
	}
	all, err := ofMembers(ctx)
	hasRules := func(r lacewing.NodeAccessRules) bool { return r.Node != e.o.Node && r.Rules > 0 }
	if err == nil && len(all.Nodes) == len(members) && !slices.ContainsFunc(all.Nodes, hasRules) {
		return nil
	}
	return atomicfile.WriteFile(e.o.Dir.File(datadir.ACLPathFile), []byte(anyACLFile), 0o600)
}

// checkACLRules returns an error if the file of set has lost all of its rules. As in a reload, that is more often a failed copy than
// an intent to allow everything.
func (e *Enforcer) checkACLRules(set *ruleSet) error {
	record := e.o.Dir.File(datadir.ACLPathFile)
	path, err := os.ReadFile(record)
	hadRules := string(path) == set.file
	switch {
	case set.Len() == 0 && string(path) == anyACLFile:
		return fmt.Errorf("the ACL file %s contains no rules, but the members of the cluster use ACL files; copy a member's file there and run lacewing ctl acl reload", set.file)
	case set.Len() == 0 && (hadRules || (err != nil && !errors.Is(err, fs.ErrNotExist))):
		return fmt.Errorf("the ACL file %s no longer contains any rules; restore it and run lacewing ctl acl reload (to allow everything, write {allow, all}.)", set.file)
	case set.Len() > 0 && !hadRules:
		if err := atomicfile.WriteFile(record, []byte(set.file), 0o600); err != nil {
			e.o.Log.Error("cannot record that the ACL file has rules: the node may not notice if they are lost", "err", err)
		}
	}
	return nil
}

// defaultACLPaths names the places of the ACL file if mqtt.acl_file is not set.
func (e *Enforcer) defaultACLPaths() string {
	places := []string{startup.Absolute(config.DefaultACLFile), startup.Absolute(e.o.Dir.File(config.DefaultACLFile))}
	if main := e.o.Config().File(); main != "" {
		places = slices.Insert(places, 0, startup.Absolute(filepath.Join(filepath.Dir(main), "acl.conf")))
	}
	return strings.Join(slices.Compact(places), ", ")
}

// recordACLFile records that the node uses an ACL file, or that the cluster's rules have replaced it.
func (e *Enforcer) recordACLFile(ctx context.Context) error {
	_, clusterRules := e.o.Meta.View().AccessRules()
	hasFile := e.rules.current.Load().file != ""
	if !clusterRules && !hasFile {
		return nil
	}
	// Rules that are translated from a variable alone have no file that could be lost, and end when the variable is removed.
	origin, _ := e.o.Config().Origin(config.ACLFileKey)
	isOfVariable := origin == config.OriginEnvironment && e.o.Config().IsTranslatedFile(config.ACLFileKey)
	ctx, cancel := context.WithTimeout(ctx, aclRecordTimeout)
	defer cancel()
	return e.o.Meta.SetUsesACLFile(ctx, e.o.Meta.NodeID(), e.o.Node, hasFile && !clusterRules && !isOfVariable)
}

// followACLFile keeps that record current until ctx ends.
func (e *Enforcer) followACLFile(ctx context.Context) {
	var failures logging.RetryLog
	for {
		states, rules := e.o.Meta.Watch(raftstore.PluginStates), e.o.Meta.Watch(raftstore.AccessRules)
		var retry <-chan time.Time
		if err := e.recordACLFile(ctx); err != nil {
			if ctx.Err() == nil {
				failures.Warn(e.o.Log, "cannot record the use of the ACL file yet", err)
			}
			retry = time.After(aclRecordTimeout)
		}
		select {
		case <-states:
		case <-rules:
		case <-e.loaded:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}
