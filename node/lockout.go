package node

import (
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// lockoutReason is a reason to reject all connecting clients.
type lockoutReason uint32

const (
	authPluginMissing   lockoutReason = 1 << iota // see handleMissingPlugins
	joiningCluster                                // the node has discarded its metadata and does not have the cluster's yet
	awaitingReplication                           // see awaitSafeStart
	restoringBackup                               // a restore is in progress, or was interrupted
	applyingMetadata                              // see applyMetadata
	staleMetadata                                 // the node cannot follow the changes of the other nodes
	outsideCluster                                // see cluster.LoneOptions
	aclFileMissing                                // the node has used an ACL file, which no longer exists
	inheriting
)

// lockout is the set of reasons that currently apply.
type lockout struct {
	mu      sync.Mutex // also orders the calls to the engine
	reasons lockoutReason
}

func (n *Node) isLockedOut(reason lockoutReason) bool {
	n.lockout.mu.Lock()
	defer n.lockout.mu.Unlock()
	return n.lockout.reasons&reason != 0
}

// setLockout adds or removes a reason. Clients are rejected while there is at least one.
func (n *Node) setLockout(reason lockoutReason, on bool) {
	n.lockout.mu.Lock()
	defer n.lockout.mu.Unlock()
	n.lockout.reasons &^= reason
	if on {
		n.lockout.reasons |= reason
	}
	code := packet.Success
	if n.lockout.reasons != 0 {
		code = packet.ServerUnavailable
	}
	n.engine.RefuseClients(code)
}
