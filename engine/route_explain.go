package engine

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file predicts what would happen to a message, without publishing it or changing any state. It calls the same
// checks as the publish path, in the same order.

// Fate is the predicted outcome of a message for one client.
type Fate byte

// The outcomes.
const (
	FateNone       Fate = iota // the client has no matching subscription or no session on this node
	FateSent                   // sent at once
	FateQueued                 // queued until the client connects or catches up
	FateReplaces               // queued, and an older message is dropped because the queue is full
	FateNoLocal                // not delivered, because it is the client's own message and No Local applies
	FateOffline                // dropped, because it has QoS 0 and the client is offline
	FateTooLarge               // dropped, because it exceeds the client's Maximum Packet Size
	FateOutputFull             // dropped, because it has QoS 0 and the queue of the connected client is full
	FateQueueFull              // dropped, because the queue is full of messages with a higher priority or QoS
	FateMoving                 // forwarded, because the session is moving to another node
	FateRefused                // rejected for all subscribers, because the queue is full; see Zone.RefuseWhenFull
	FateWithheld               // not delivered, because an access rule hides the topic; see Engine.WithholdingRule
)

// Gets reports whether the client would receive the message, now or later.
func (f Fate) Gets() bool { return f >= FateSent && f <= FateReplaces || f == FateMoving }

// Reach predicts who would receive a message on one node; see [Engine.Foresee].
type Reach struct {
	StoreFault bool // rejected: it must be persisted, and the store is full or failing
	Held       bool // not acknowledged for now: it must be persisted, and the store waits for its quorum
	LinkFull   bool // rejected: the queue for a receiving node is full
	Retained   bool // it would set or clear the topic's retained message
	// NotRetained names the limit that keeps it from being retained, or is empty. With QoS 1 or 2 it is then rejected.
	NotRetained string

	// Refused means that it is rejected, because the queue of a subscriber is full; see FateRefused.
	Refused bool
	// MemoryShort means that the node is near its memory limit, where it rejects and drops messages in ways that are not predicted.
	MemoryShort bool

	Clients  int      // clients that would receive it, counting one per share group
	Outboxes []string // the names of the outboxes that collect its topic
	Nodes    []NodeReach
	Groups   []GroupReach // the matching share groups that include the client in question

	Fate    Fate // the outcome for the client in question through its unshared subscriptions
	QoS     packet.QoS
	Waiting int // the length of that client's queue
}

// NodeReach is another node that would receive the message.
type NodeReach struct {
	Peer      string // the node's ID
	Connected bool
}

// GroupReach is a share group that would receive the message.
type GroupReach struct {
	Name       string // $share/group/filter or $queue/filter
	Candidates int    // members that may be chosen, in the whole cluster; only connected ones if there are any
	Chosen     bool   // the client, or its node if it is remote, is a candidate
	Fate       Fate   // the outcome for the client if it is local and is chosen
}

// Foresee predicts who would receive m on this node, without publishing it. size is the payload size, so m needs no
// payload. crossed says that m would arrive from another node. If to is not empty, the result includes the outcome for
// that client; peer is the client's node, or "" for this node.
func (e *Engine) Foresee(m *Message, size int, crossed bool, to, peer string) (r Reach) {
	if !topic.ValidName(m.Topic) {
		return r
	}
	b := e.borrowBatch()
	defer b.release()
	b.name = append(b.name[:0], m.Topic...)
	en := b.lookup(b.name)
	if crossed {
		b.name = append(b.name[:0], m.Topic...)
		en = b.lookupCrossed(b.name)
	}
	r.StoreFault, r.LinkFull = b.cannotPersist(m, en, qos2Packet{}), b.refusalOfLinks(m, en)
	r.MemoryShort = e.memoryPressure() != MemoryNormal
	r.Held = m.QoS > 0 && e.IsHolding() && b.mustPersist(m, en, qos2Packet{})
	if r.Retained = m.Retain && e.retainer.options.Load() != nil; r.Retained {
		r.NotRetained = string(e.retainer.foresee(m, size))
	}
	b.route(en)
	k := &b.fanout
	k.begin(b, m, false)
	defer k.end()
	for i := range en.deliveries {
		d := en.deliveries[i].forPublisher(m.From)
		if d.s.outbox != nil {
			r.Outboxes = append(r.Outboxes, d.s.outbox.Name())
			continue
		}
		fate, qos, waiting := d.s.foresee(b, k, d, m.From, size)
		if fate.Gets() && d.s.kind.has(isClient) {
			r.Clients++
		}
		r.Refused = r.Refused || fate == FateRefused
		if d.s.clientID == to {
			r.Fate, r.QoS, r.Waiting = fate, qos, waiting
		}
	}
	if s := e.sessionOf(to); s != nil && r.Fate == FateNone && s.excludes(m.Topic) {
		r.Fate = FateWithheld
	}
	for _, l := range en.links {
		r.Nodes = append(r.Nodes, NodeReach{strings.TrimPrefix(l.s.clientID, LinkPrefix), l.s.conn.Load() != nil})
	}
	for _, g := range en.groups {
		candidates, member := g.candidates(crossed, to, peer)
		if len(candidates) == 0 {
			continue
		}
		if !crossed { // otherwise the publisher's node has counted it
			r.Clients++
		}
		if member == nil {
			continue
		}
		share := GroupReach{Name: Subscription{Filter: member.Filter, Share: g.name}.Name()}
		for _, c := range candidates {
			share.Candidates += int(max(c.weight, 1))
		}
		share.Chosen = slices.ContainsFunc(candidates, func(c candidate) bool { return c.sub == member })
		if peer == "" && share.Chosen {
			d := member.delivery()
			share.Fate, r.QoS, r.Waiting = d.s.foresee(b, k, &d, "", size)
		}
		r.Groups = append(r.Groups, share)
	}
	return r
}

// foresee returns the limit that would keep m, with size bytes of payload, from being retained.
func (r *retainer) foresee(m *Message, size int) limit {
	o, store := r.options.Load(), r.e.durable.store
	switch {
	case o == nil || size == 0:
		return ""
	case store != nil && store.Err() != nil && !o.Volatile && !isSys(m.Topic):
		return limitStore
	}
	sized := *m
	sized.Payload = make([]byte, size)
	return cmp.Or(r.lacksRoom(&sized, true), r.exceeded(m.Topic, size))
}

// candidate is a member of a share group, with its weight.
type candidate struct {
	*sub
	weight int32
}

// candidates returns the members from which pick would choose. member is the subscription of the client to, or of its
// node peer.
func (g *shareGroup) candidates(here bool, to, peer string) (best []candidate, member *sub) {
	if peer != "" {
		to = LinkPrefix + peer
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	bestRank := rankNone
	for i := range g.members {
		u := g.members[i].u
		if here && u.counter() == nil {
			continue
		}
		if u.s.clientID == to {
			member = u
		}
		rank := u.rank()
		if rank < bestRank {
			best, bestRank = best[:0], rank
		}
		if rank == bestRank {
			best = append(best, candidate{u, u.weight})
		}
	}
	return best, member
}

// foresee predicts the outcome of write. Session.mu is held.
func (c *Conn) foresee(b *Batch, k *fanout, d *delivery, qos packet.QoS, size int) Fate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takesDeliveries() {
		return FateQueued
	}
	retain := k.m.Retain && d.rap
	var head []byte
	if c.sharesHeader(k, d.ids) {
		head = k.frame(b, c.version == packet.V5, qos, retain).b
	} else {
		var fresh bool
		if head, fresh = c.shape(b, k, d.ids, qos, retain); fresh {
			delete(c.aliasOut, k.m.Topic)
		}
	}
	whole := packet.PublishSize(head, size)
	switch limit := b.e.settings.Load().maxOutput(); {
	case c.maxPacket > 0 && whole > int(c.maxPacket):
		return dropReasonOf(DropTooLarge).fate
	case c.out == nil:
	case qos == 0 && !c.out.Admits(whole, limit), qos > 0 && c.out.Size() > limit:
		return FateQueued
	}
	return FateSent
}

// ForeseeSubscribe returns the code with which the zone would refuse a subscription, whatever the access rules say, or Success.
func (z *Zone) ForeseeSubscribe(sent string) packet.ReasonCode {
	_, filter, shared, ok := topic.ParseShare(sent)
	_, filter, err := cutReplay(filter, shared)
	if !ok || err != nil {
		return packet.TopicFilterInvalid
	}
	return z.checkFilter(sent, filter, shared)
}

// Banned reports whether a ban matches the client, regardless of Zone.EnableBan.
func (e *Engine) Banned(clientID, username string, ip netip.Addr) bool {
	check := e.banCheck.get()
	return check != nil && check(clientID, username, ip.Unmap())
}

// HookStep is the predicted effect of one Publish hook on a message.
type HookStep struct {
	Name    string
	Unknown bool   // the hook has no Foresee function
	Handled bool   // the hook would consume the message
	Topic   string // the new topic, or "" if it is unchanged
	Code    packet.ReasonCode
	Why     string
}

// listNamed returns the hooks in their order, and their names.
func (t *hookTable) listNamed() (list []*Hooks, names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.list {
		list, names = append(list, h), append(names, t.name[h])
	}
	return list, names
}

// findSubscribeHook returns the name of the first hook that might veto or change a subscription, or "".
func (e *Engine) findSubscribeHook(c *ClientInfo, filter string) string {
	list, names := e.hooks.listNamed()
	for i, h := range list {
		if h.AffectsSubscription != nil && h.AffectsSubscription(c, filter) {
			return names[i]
		}
	}
	return ""
}

// ForeseeHooks predicts the effect of the Publish hooks on m, up to the first one that consumes or rejects it. It
// updates m.Topic if a hook would rewrite it. Hooks that are known to have no effect are omitted.
func (e *Engine) ForeseeHooks(m *Message) (steps []HookStep) {
	list, names := e.hooks.listNamed()
	for i, h := range list {
		if h.Publish == nil {
			continue
		}
		s := HookStep{Name: names[i], Unknown: h.Foresee == nil}
		before := m.Topic
		if !s.Unknown {
			s.Handled, s.Code, s.Why = h.Foresee(m)
			if m.Topic != before {
				s.Topic = m.Topic
			}
		}
		if s.Unknown || s.Handled || s.Code.Failed() || s.Topic != "" {
			steps = append(steps, s)
		}
		if s.Handled || s.Code.Failed() {
			break
		}
	}
	return steps
}

// ForeseePublish returns the reason code with which the zone's limits would answer a PUBLISH. name is the topic without
// the mountpoint, and size is the payload size.
func (z *Zone) ForeseePublish(name string, qos packet.QoS, retain bool, size int) packet.ReasonCode {
	if code := z.checkPublish(qos, retain); code.Failed() {
		return code
	}
	if !topic.ValidName(name) || !z.nameFits(name) {
		return packet.TopicNameInvalid
	}
	p := packet.Publish{Topic: []byte(name), QoS: qos, Retain: retain}
	if z.MaxPacketSize > 0 && packet.PublishSize(p.AppendHead(nil, packet.V311), size) > z.MaxPacketSize {
		return packet.PacketTooLarge
	}
	if z.MaxPayloadSize > 0 && size > z.MaxPayloadSize {
		return packet.ImplementationSpecificError
	}
	return packet.Success
}
