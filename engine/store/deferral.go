package store

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Sensors publish their state as retained QoS 0 messages, which nobody acknowledges. A sync for each of them wears out flash
// storage, and so does a plain write, for which the file system journals a timestamp. While only changes of retained messages
// are staged and nobody wants them, they therefore stay in memory for up to SyncInterval. Any other record takes them along.

// endDeferrable is endRecord for a record on which no guarantee depends, unless the engine wants its commit.
func (j *journal) endDeferrable() engine.Position {
	j.cur.deferrable++
	return j.endRecord()
}

// deferrableGroup returns the only staged group if all of its records are deferrable, or nil. The caller holds j.mu.
func (j *journal) deferrableGroup() *group {
	if g := j.cur; g != nil && len(j.completed) == 0 && g.records == g.deferrable {
		return g
	}
	return nil
}

// takeDue moves the staged groups to d.unsynced, unless they can be deferred. With urgent, they cannot.
func (d *Disk) takeDue(now time.Time, urgent bool) {
	if wanted := d.wanted.Swap(false); !wanted && !urgent && d.o.Durability == Fsync {
		if left := d.timeToDefer(); left > 0 {
			d.deferredUntil = now.Add(left)
			return
		}
	}
	first := len(d.unsynced)
	d.unsynced = d.take(d.unsynced)
	if !d.deferredUntil.IsZero() && first < len(d.unsynced) {
		d.unsynced[first].first = d.now() // the deferral is no latency of the disk
	}
	d.deferredUntil = time.Time{}
}

// timeToDefer returns for how much longer the staged records may stay in memory.
func (d *Disk) timeToDefer() time.Duration {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if g := d.deferrableGroup(); g != nil {
		return d.o.SyncInterval - time.Duration(d.now()-g.first)
	}
	return 0
}

// stagedAndDue is Staged without the deferred records, which would make the disk look stalled.
func (d *Disk) stagedAndDue() engine.Position {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if g := d.deferrableGroup(); g != nil && !d.wanted.Load() {
		return g.start
	}
	return d.Staged()
}
