package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The default ACL file need not exist, and the built-in rules allow nearly everything. The metadata therefore records which nodes use
// a file, and such a node does not fall back to the built-in rules.

// aclRecordTimeout limits one attempt to write that record, and is the pause before the next.
const aclRecordTimeout = 2 * time.Second

// checkACLFile makes the node reject clients and deny every topic while it lacks the ACL file that it has used. It is called before the
// node serves, or with revisions.mu held.
func (n *Node) checkACLFile() {
	view := n.meta.View()
	_, clusterRules := view.AccessRules()
	missing := !clusterRules && n.acl.current.Load().file == "" && view.UsesACLFile(n.meta.NodeID(), n.name)
	if missing == (n.acl.lost.Load() != nil) {
		return
	}
	var standIn *ruleSet
	summary := ""
	if missing {
		standIn = &ruleSet{Rules: denyAll("missing ACL file"), invalid: fmt.Errorf("the ACL file is missing (looked for %s); "+
			"put it back and run lacewing ctl acl reload, or accept the built-in rules with lacewing ctl acl rollback 0", n.defaultACLPaths())}
		standIn.digest = standIn.Digest()
		summary = standIn.invalid.Error()
	}
	n.acl.lost.Store(standIn)
	n.gate.Set(gate.ACLMissing, reasonIf(missing, errors.New(summary)))
	admin.SetAlarm(n.engine.Alarms(), alarm.ACLFileMissing.New(summary))
}

// defaultACLPaths names the places of the ACL file if mqtt.acl_file is not set.
func (n *Node) defaultACLPaths() string {
	places := absolute(config.DefaultACLFile) + ", " + absolute(n.data.file(config.DefaultACLFile))
	if main := n.Config().File(); main != "" {
		places = absolute(filepath.Join(filepath.Dir(main), "acl.conf")) + ", " + places
	}
	return places
}

// recordACLFile records that the node uses an ACL file, or that the cluster's rules have replaced it.
func (n *Node) recordACLFile(ctx context.Context) error {
	_, clusterRules := n.meta.View().AccessRules()
	if !clusterRules && n.acl.current.Load().file == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, aclRecordTimeout)
	defer cancel()
	return n.meta.SetUsesACLFile(ctx, n.meta.NodeID(), n.name, !clusterRules)
}

// followACLFile keeps that record current until ctx ends.
func (n *Node) followACLFile(ctx context.Context) {
	var failures retryLog
	for {
		states, rules := n.meta.Watch(raftstore.PluginStates), n.meta.Watch(raftstore.AccessRules)
		var retry <-chan time.Time
		if err := n.recordACLFile(ctx); err != nil {
			if ctx.Err() == nil {
				failures.warn(n.log, "cannot record the use of the ACL file yet", err)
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
