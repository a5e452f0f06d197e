package node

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
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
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

// loadACLFile reads the ACL file at the start. A file that only a runtime value names closes the node instead of failing the start,
// because only a running node can undo that value.
func (n *Node) loadACLFile() error {
	name := n.Config().Path(config.ACLFileKey)
	n.acl.style, n.acl.cite = accesslist.StyleOf(n.Config()), n.citeMosquitto
	_, err := n.acl.load(name)
	if err == nil || name == n.LoadedConfig().Path(config.ACLFileKey) {
		return err
	}
	standIn := newACLStandIn(fmt.Errorf(`%v; fix the file and run lacewing ctl acl reload, or run "lacewing ctl config unset %s"`, err, config.ACLFileKey))
	standIn.stamp = stampFiles(name)
	n.acl.current.Store(standIn)
	return nil
}

// newACLStandIn returns rules that deny everything in place of an ACL file.
func newACLStandIn(reason error) *ruleSet {
	rules := denyAll("missing ACL file")
	return &ruleSet{Rules: rules, digest: rules.Digest(), invalid: reason}
}

// checkACLFile makes the node reject clients and deny every topic while it lacks the ACL file that it needs. It is called before the
// node serves, or with revisions.mu held.
func (n *Node) checkACLFile() {
	reason := n.findMissingACLFile()
	if reason == nil && n.acl.lost.Load() == nil {
		return
	}
	var standIn *ruleSet
	summary := ""
	if reason != nil {
		standIn = newACLStandIn(reason)
		summary = reason.Error()
	}
	n.acl.lost.Store(standIn)
	n.gate.Set(gate.ACLMissing, reason)
	admin.SetAlarm(n.engine.Alarms(), alarm.ACLFileMissing.New(summary))
}

func (n *Node) findMissingACLFile() error {
	view := n.meta.View()
	current := n.acl.current.Load()
	switch _, hasClusterRules := view.AccessRules(); {
	case hasClusterRules:
		return nil
	case current.invalid != nil:
		return current.invalid
	case current.file != "":
		return n.checkACLRules(current)
	case view.UsesACLFile(n.meta.NodeID(), n.name):
		return fmt.Errorf("no ACL file exists at any of these paths: %s; "+
			"put it there and run lacewing ctl acl reload, or accept the built-in rules with lacewing ctl acl rollback 0", n.defaultACLPaths())
	}
	return nil
}

// anyACLFile stands for the file of a new member, which must have rules wherever it is.
const anyACLFile = "*"

// requireACLRules records that a new member needs an ACL file with rules, if the other members use files. Theirs may all be empty,
// which leaves every decision to the plugins.
func (n *Node) requireACLRules(ctx context.Context) error {
	view, members, own := n.meta.View(), n.meta.Members(), n.acl.current.Load()
	usesFile := func(m raftstore.Member) bool { return m.ID != n.meta.NodeID() && view.UsesACLFile(m.ID, m.Name) }
	_, hasClusterRules := view.AccessRules()
	hasOwnRules := own.file != "" && own.Len() > 0
	if hasClusterRules || hasOwnRules || n.meta.IsFounder() || !slices.ContainsFunc(members, usesFile) {
		return nil
	}
	all, err := n.mgmt.services.Access.AccessRules(ctx)
	hasRules := func(r lacewing.NodeAccessRules) bool { return r.Node != n.name && r.Rules > 0 }
	if err == nil && len(all.Nodes) == len(members) && !slices.ContainsFunc(all.Nodes, hasRules) {
		return nil
	}
	return atomicfile.WriteFile(n.data.File(datadir.ACLPathFile), []byte(anyACLFile), 0o600)
}

// checkACLRules returns an error if the file of set has lost all of its rules. As in a reload, that is more often a failed copy than
// an intent to allow everything.
func (n *Node) checkACLRules(set *ruleSet) error {
	record := n.data.File(datadir.ACLPathFile)
	path, err := os.ReadFile(record)
	hadRules := string(path) == set.file
	switch {
	case set.Len() == 0 && string(path) == anyACLFile:
		return fmt.Errorf("the ACL file %s contains no rules, but the members of the cluster use ACL files; copy a member's file there and run lacewing ctl acl reload", set.file)
	case set.Len() == 0 && (hadRules || (err != nil && !errors.Is(err, fs.ErrNotExist))):
		return fmt.Errorf("the ACL file %s no longer contains any rules; restore it and run lacewing ctl acl reload (to allow everything, write {allow, all}.)", set.file)
	case set.Len() > 0 && !hadRules:
		if err := atomicfile.WriteFile(record, []byte(set.file), 0o600); err != nil {
			n.log.Error("cannot record that the ACL file has rules: the node may not notice if they are lost", "err", err)
		}
	}
	return nil
}

// defaultACLPaths names the places of the ACL file if mqtt.acl_file is not set.
func (n *Node) defaultACLPaths() string {
	places := []string{startup.Absolute(config.DefaultACLFile), startup.Absolute(n.data.File(config.DefaultACLFile))}
	if main := n.Config().File(); main != "" {
		places = slices.Insert(places, 0, startup.Absolute(filepath.Join(filepath.Dir(main), "acl.conf")))
	}
	return strings.Join(slices.Compact(places), ", ")
}

// recordACLFile records that the node uses an ACL file, or that the cluster's rules have replaced it.
func (n *Node) recordACLFile(ctx context.Context) error {
	_, clusterRules := n.meta.View().AccessRules()
	hasFile := n.acl.current.Load().file != ""
	if !clusterRules && !hasFile {
		return nil
	}
	// Rules that are translated from a variable alone have no file that could be lost, and end when the variable is removed.
	origin, _ := n.Config().Origin(config.ACLFileKey)
	isOfVariable := origin == config.OriginEnvironment && n.Config().IsTranslatedFile(config.ACLFileKey)
	ctx, cancel := context.WithTimeout(ctx, aclRecordTimeout)
	defer cancel()
	return n.meta.SetUsesACLFile(ctx, n.meta.NodeID(), n.name, hasFile && !clusterRules && !isOfVariable)
}

// followACLFile keeps that record current until ctx ends.
func (n *Node) followACLFile(ctx context.Context) {
	var failures logging.RetryLog
	for {
		states, rules := n.meta.Watch(raftstore.PluginStates), n.meta.Watch(raftstore.AccessRules)
		var retry <-chan time.Time
		if err := n.recordACLFile(ctx); err != nil {
			if ctx.Err() == nil {
				failures.Warn(n.log, "cannot record the use of the ACL file yet", err)
			}
			retry = time.After(aclRecordTimeout)
		}
		select {
		case <-states:
		case <-rules:
		case <-n.acl.loaded:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}
