package bridge

import (
	"context"
	"fmt"
	"maps"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file continues a bridge from the replicated journal of a lost node. See "After the loss of a node" in DESIGN.md.

// keepAdopted is the engine.OutboxKeeper of a bridge. It keeps the outbox that has the bridge's open handshakes, if this
// node can run the bridge.
func (b *bridge) keepAdopted(home string, o *engine.Outbox) bool {
	var l lease
	outbox.Read(b.env.Store).Get(leasePrefix+b.name, &l)
	if l.Home == home && b.runnable.Load() && b.declined.Load() != o {
		b.adopted.Store(o)
		return true
	}
	b.adopted.CompareAndSwap(o, nil)
	if l.Home == home {
		b.declined.Store(o) // its messages are now moving, so it must not be kept later
	}
	return false
}

// outboxFor returns the outbox that has the state of the leased session, or nil if that is not on this node.
func (b *bridge) outboxFor(l lease) *engine.Outbox {
	if l.Home == "" || l.Home == b.queue.Home() {
		return b.queue.Outbox
	}
	if o := b.adopted.Load(); o != nil && o.Home() == l.Home && !o.Closed() {
		return o
	}
	return nil
}

// adoptedOutbox returns the adopted outbox that this node keeps for the bridge, or nil.
func (b *bridge) adoptedOutbox() *engine.Outbox {
	o := b.adopted.Load()
	if o != nil && o.Closed() {
		b.adopted.CompareAndSwap(o, nil)
		return nil
	}
	if declined := b.declined.Load(); declined != nil && declined.Closed() { // so that its engine can be collected
		b.declined.CompareAndSwap(declined, nil)
	}
	return o
}

// awaitsAdoption reports whether the journal of a home that is not served by its owner will be, or is being, adopted.
func awaitsAdoption(v raftstore.View, home string) bool {
	row, found := v.Home(home)
	return found && !row.Retired && (row.Replicated() || row.Adopted)
}

// finishAdopted reports whether an adopted outbox has no messages and no open handshakes, for good. If so, the bridge is
// disconnected and ready to continue with its own outbox.
func (b *bridge) finishAdopted(ctx context.Context, o *engine.Outbox) bool {
	empty := func() bool { i := o.Info(); return i.Len+i.Releases == 0 }
	if o.ExpectsMore() || !empty() {
		return false
	}
	b.disconnect()
	b.session.subscribed = nil
	b.queue.ForgetReleases() // left over from an earlier time as the lease holder
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return empty() && o.Sync(ctx) == nil && b.queue.Sync(ctx) == nil
}

// assumeSubscriptions replaces subscribe for an adopted outbox. A SUBSCRIBE would bring retained messages, which the bridge
// could not acknowledge yet.
func (r *relay) assumeSubscriptions() {
	if r.resumed {
		r.session.subscribed = maps.Clone(r.plan.Load().subscriptions)
	}
	r.setStatus(true, nil, nil)
}

// publishOnHost publishes an incoming QoS 0 message while the relay serves an adopted outbox, whose engine has no hooks.
func (r *relay) publishOnHost(name string, p *packet.Publish) {
	_, err := r.env.Engine.Publish(&engine.Message{
		Topic: name, Payload: p.Payload, Retain: p.Retain, Properties: p.Properties, HasExpiry: p.HasExpiry, Expiry: p.Expiry,
		From: r.queue.ClientID(),
	})
	r.queue.Received.Add(1)
	if err != nil {
		r.queue.Drop(1, fmt.Errorf("publish a message from the remote broker: %w", err))
	}
}
