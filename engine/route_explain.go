package engine

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Here people are told what would become of a message. Nothing is published and nothing changes: the same functions are
// asked that decide when a message passes, in the same order.

// Fate is what becomes of a message at one client.
type Fate byte

// The fates.
const (
	FateNone       Fate = iota // nothing: it has not subscribed, or has no session here
	FateSent                   // it goes out at once
	FateQueued                 // it waits for the connection, or behind others
	FateReplaces               // it waits, and an older message is dropped for it: the queue is full
	FateNoLocal                // it is the client's own, which it does not want
	FateOffline                // QoS 0 while the client is away, which is not kept
	FateTooLarge               // above the client's maximum packet size
	FateOutputFull             // QoS 0 while the client does not read what it has got
	FateQueueFull              // everything in the full queue has a higher priority
	FateMoving                 // the session moves from a node to another, and the message goes after it
)

// Gets reports whether the client gets the message, now or later.
func (f Fate) Gets() bool { return f >= FateSent && f <= FateReplaces || f == FateMoving }

// Reach is who gets a message of a node.
type Reach struct {
	StoreFault bool // it is refused: it would have to be stored, and the store can promise nothing
	LinkFull   bool // it is refused: as much as may waits for a node that should get it
	Retained   bool // it becomes the retained message of its topic, or clears it

	Clients int // that get it, now or later; of each share group one
	Nodes   []NodeReach
	Groups  []GroupReach // that the client asked about is in

	Fate    Fate // at the client asked about, by its own subscriptions
	QoS     packet.QoS
	Waiting int // messages in its queue
}

// NodeReach is another node that gets the message.
type NodeReach struct {
	Peer      string // its identity
	Connected bool
}

// GroupReach is a share group that gets the message.
type GroupReach struct {
	Name       string // $share/group/filter, or $queue/filter
	Candidates int    // members that may be chosen: connected ones if any are, a node once for each of its members
	Chosen     bool   // the client, or for one elsewhere its node, is among them
	Fate       Fate   // at the client, if it is here and chosen
}

// Foresee says who gets m here, and what becomes of it at the client to, "" for none. size is that of the payload,
// which need not be there. A message of another node, by whose subscriptions it is here, is crossed. peer is the node
// of the client, "" for this one.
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
	r.StoreFault, r.LinkFull = b.cannotPersist(m, en, nil), b.linkFull(m, en)
	r.Retained = m.Retain && e.retainer.options.Load() != nil
	b.route(en)
	k := &b.fanout
	k.begin(b, m, false)
	defer k.end()
	for i := range en.deliveries {
		d := en.deliveries[i].forPublisher(m.From)
		fate, qos, waiting := d.s.foresee(b, k, d, m.From, size)
		if fate.Gets() {
			r.Clients++
		}
		if d.s.clientID == to {
			r.Fate, r.QoS, r.Waiting = fate, qos, waiting
		}
	}
	for _, l := range en.links {
		r.Nodes = append(r.Nodes, NodeReach{strings.TrimPrefix(l.s.clientID, LinkPrefix), l.s.conn.Load() != nil})
	}
	for _, g := range en.groups {
		candidates, member := g.candidates(crossed, to, peer)
		if len(candidates) == 0 {
			continue
		}
		if !crossed { // else the other node has chosen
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

// candidate is a member of a share group with its weight.
type candidate struct {
	*sub
	weight int32
}

// candidates are the members of which one gets a message, as pick takes them; member is that of the client, or of its
// node.
func (g *shareGroup) candidates(here bool, to, peer string) (online []candidate, member *sub) {
	if peer != "" {
		to = LinkPrefix + peer
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	var offline []candidate
	for i := range g.members {
		u := g.members[i].u
		if here && u.counter() == nil {
			continue
		}
		if u.s.clientID == to {
			member = u
		}
		if c := (candidate{u, u.weight}); u.s.conn.Load() != nil {
			online = append(online, c)
		} else {
			offline = append(offline, c)
		}
	}
	if len(online) == 0 {
		online = offline
	}
	return online, member
}

// foresee says what deliver would do.
func (s *Session) foresee(b *Batch, k *fanout, d *delivery, from string, size int) (f Fate, qos packet.QoS, waiting int) {
	z := s.policy()
	if d.loops(z, from) {
		return FateNoLocal, 0, 0
	}
	qos = d.grade(z, k.m)
	if s.moving.Load() != nil {
		return FateMoving, qos, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting = s.queue.n
	c := s.conn.Load()
	if s.dead || c == nil && s.expiry == 0 {
		return FateNone, qos, waiting
	}
	if c != nil {
		direct := qos == 0 && s.queued0.Load() == 0 || s.queue.n == 0 && (qos == 0 || !s.windowFull(c, z))
		out := c.foresee(b, k, d, qos, size)
		if out != FateQueued && (direct || out == FateTooLarge) {
			return out, qos, waiting
		}
	} else if qos == 0 && !z.StoreQoS0 {
		return FateOffline, qos, waiting
	}
	switch {
	case !s.queue.full(z, len(k.m.Topic)+size+len(k.m.Properties)):
		return FateQueued, qos, waiting
	case s.queue.victim(z.priority(k.m)) == nil:
		return FateQueueFull, qos, waiting
	}
	return FateReplaces, qos, waiting
}

// foresee says what write would do. Session.mu is held.
func (c *Conn) foresee(b *Batch, k *fanout, d *delivery, qos packet.QoS, size int) Fate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.ready {
		return FateQueued
	}
	retain := k.m.Retain && d.rap
	var head []byte
	if d.ids == nil && !c.shaped {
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
		return FateTooLarge
	case c.out == nil:
	case qos == 0 && c.out.size+whole > limit:
		return FateOutputFull
	case qos > 0 && c.out.size > limit:
		return FateQueued
	}
	return FateSent
}

// Banned reports whether a client of that name and address would be refused because it is banned, whatever its zone says.
func (e *Engine) Banned(clientID, username string, ip netip.Addr) bool {
	check := e.banCheck.Load()
	return check != nil && (*check)(clientID, username, ip.Unmap())
}

// HookStep is what a plugin would do with a message of a client.
type HookStep struct {
	Name    string
	Unknown bool   // it cannot say
	Handled bool   // it takes the message over
	Topic   string // that it gives to the message; "" as it is
	Code    packet.ReasonCode
	Why     string
}

// ForeseeHooks says what the Publish hooks would do with m, up to the one that decides, and gives the message its new
// topic. Only those that would do something are named, and those that cannot say.
func (e *Engine) ForeseeHooks(m *Message) (steps []HookStep) {
	t := &e.hooks
	t.mu.Lock()
	list, names := slices.Clone(t.list), make([]string, 0, len(t.list))
	for _, h := range list {
		names = append(names, t.name[h])
	}
	t.mu.Unlock()
	for i, h := range list {
		if h.Publish == nil {
			continue
		}
		s := HookStep{Name: names[i], Unknown: h.Foresee == nil}
		before := m.Topic
		if !s.Unknown {
			if s.Handled, s.Code, s.Why = h.Foresee(m); m.Topic != before {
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

// ForeseePublish says whether a zone takes such a publication at all. name is the topic as the client writes it.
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
	return packet.Success
}
