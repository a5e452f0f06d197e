package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// This file decides when the queues of clean sessions move to disk.

// cleanQueues is the pager's state for those queues.
type cleanQueues struct {
	onDisk  atomic.Int64  // what their pages take of the store
	lastSeq atomic.Uint64 // the last number that a page has given to one of their deliveries
}

// hasRoomForSpills reports whether the store takes further pages of clean sessions. While the durable holders leave them any room, they
// may exceed it far enough for a pass to drop the oldest ones. Dropping frees nothing while a backup holds the files.
func (p *pager) hasRoomForSpills() bool {
	e := p.e
	if e.durable.cannotCommit() || e.space.heldByBackup.Load() {
		return false
	}
	usable := e.usableDisk()
	return usable == 0 || e.usedDisk() < usable && spaceplan.SpillRoom(usable, e.durableDisk()) > 0
}

// keepsUpWithSpills reports whether a queue that spills needs no limit on its memory.
func (p *pager) keepsUpWithSpills() bool {
	return !p.stuck.Load() && p.e.memoryPressure() != MemoryCritical && p.hasRoomForSpills()
}
