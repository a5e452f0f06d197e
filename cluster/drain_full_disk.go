package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A persistent session on a full disk makes all nodes reject the messages for its topics. This file moves such sessions to the nodes that have
// room. See "A full disk" in DESIGN.md.

// maxEvacuationPause is the longest time between two attempts that move nothing, each of which disconnects the persistent clients.
const maxEvacuationPause = time.Minute

var errEvacuating = errors.New("the node's disk is full, so it passes its persistent sessions to other nodes and serves only clean ones; free disk space")

// CheckEvacuation returns an error while other nodes take the place of this one, because its disk is full.
func (d *Drain) CheckEvacuation() error {
	if d.isEvacuating.Load() {
		return errEvacuating
	}
	return nil
}

// EvacuateFullDisk moves the persistent sessions and delayed messages away whenever the disk is full and another node has room, until ctx ends.
func (d *Drain) EvacuateFullDisk(ctx context.Context) {
	// The heartbeats must have had the time to show that the other disks are full too.
	rounds := 0
	d.engine.Scheduler().Run(ctx, d.c.o.Heartbeat, func() periodic.Pace {
		if rounds++; !d.mustEvacuate() {
			rounds = 0
		} else if rounds >= downAfter {
			d.evacuate(ctx)
			rounds = 0
		}
		return periodic.Relaxed // a node that has peers does not rest
	})
}

func (d *Drain) mustEvacuate() bool {
	_, err := d.engine.StoreStats()
	return errors.Is(err, engine.ErrDiskFull) && !d.engine.Draining() && len(d.targetsWithRoom()) > 0
}

// evacuate returns when mustEvacuate is false, or ctx has ended.
func (d *Drain) evacuate(ctx context.Context) {
	d.c.log.Warn("disk full: moving persistent sessions to other nodes")
	d.isEvacuating.Store(true)
	defer d.isEvacuating.Store(false)
	defer d.engine.GiveDelayed("")
	pause, due := d.c.o.Heartbeat, time.Now()
	for ; ctx.Err() == nil && d.mustEvacuate(); periodic.Sleep(ctx, d.c.o.Heartbeat) {
		if time.Now().Before(due) {
			continue
		}
		moved, err := d.movePersistent(ctx)
		if moved > 0 {
			d.c.log.Info("sessions moved away from the full disk", "moved", moved)
		}
		if err != nil && ctx.Err() == nil && pause == maxEvacuationPause {
			d.c.log.Warn("some sessions stay on the full disk", "err", err)
		}
		if pause = min(2*pause, maxEvacuationPause); moved > 0 {
			pause = d.c.o.Heartbeat
		}
		due = time.Now().Add(pause)
	}
}

// movePersistent makes one attempt. The client of a session that fits on no other node stays connected, and can empty its queue.
func (d *Drain) movePersistent(ctx context.Context) (moved int, err error) {
	var room int64
	for _, home := range d.targetsWithRoom() {
		if bytes := d.roomOf(home); bytes > room {
			room = bytes
			d.engine.GiveDelayed(home)
		}
	}
	d.engine.RefusePersistent(true) // a client that returned at once would keep its session here
	defer d.engine.RefusePersistent(false)
	return d.moveSessionsTo(ctx, d.targetsWithRoom, func(ctx context.Context, from string) ([]string, string, error) {
		return d.engine.RedirectPersistent(ctx, from, room)
	})
}

func (d *Drain) targetsWithRoom() []string {
	return slices.DeleteFunc(d.targets(), func(home string) bool { return d.roomOf(home) == 0 })
}

// roomOf returns how many bytes the store of another node's home can take, or 0 if that node does not serve clients.
func (d *Drain) roomOf(home string) int64 {
	state := d.c.lastStateOf(d.c.store.Load().View().HostOf(home))
	if state.Capacity == nil || state.State != string(gate.Serving) {
		return 0
	}
	return state.Capacity.Store.Room
}
