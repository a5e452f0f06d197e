package engine

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
)

// A change of a retained message can reach this node without its live copy, which is the message that is routed to subscribers. Either the
// node of the publisher (the origin) had no route yet or has dropped the copy, or the copy is still queued there. Subscribers that have the
// previous value need the change in the first case, and must not get it twice in the second.
//
// Such a change is therefore noted, and the origin is asked for a marker, which passes through its queue like that of a move. The
// invariant is that a change is delivered only when no live copy has arrived and none can follow, and only to sessions whose feeds have not
// delivered it.

const (
	maxLateDeliveries = 256 << 10 // further ones are dropped and counted
	lateMarkerRetry   = int64(5 * time.Second)
	// unmergedMargin allows for the adjustments that the time of a message gets on its way.
	unmergedMargin = int64(time.Second)
)

// lateChange is a change that has arrived without its live copy. Once it is in the table, only lacking changes, with lateRetained.mu held.
type lateChange struct {
	topic    string
	stamp    Stamp
	from     string            // the publisher's client ID
	at       int64             // when the origin received the message, by its clock
	deletion *refMessage       // the empty message, if the change is a deletion
	round    uint64            // the first request for a marker that follows the change
	lacking  map[*Session]bool // false for a session whose feed has delivered the change
	size     int               // its part of lateRetained.size
}

func (x *lateChange) origin() uint64 { return changedBy(x.stamp) }

// changedBy returns the node that has made a change, in the form of hlc.NodeOf.
func changedBy(s Stamp) uint64 { return s.Node &^ hlc.ProcessBits }

// lateRetained holds the changes that wait for a marker. A topic has at most one, and size is the sum of their sizes. mu is a leaf
// lock that guards them and the rounds of the markers. It is released while a change is delivered.
type lateRetained struct {
	timer   timer
	any     atomic.Bool // merging or byTopic has a change
	mergeMu sync.Mutex  // serializes mergeUnrouted; taken before all other locks

	repairs heldRepairs

	mu      sync.Mutex
	merging *lateChange // it is noted before it is in the retained table, where a feed could find it
	byTopic map[string]*lateChange
	size    int
	round   uint64
	origins map[uint64]markerRounds // the nodes whose markers expectMarker has asked for
	// unmerged has, by the hash of the topic, the time of the newest live copy that was delivered without being retained. It is allocated
	// on first use. Such a copy may lack its stamp, so no change up to that time is delivered.
	unmerged *[4096]int64
}

// markerRounds are the last round of requests that is awaited from a node, and the last one that it has answered.
type markerRounds struct{ awaited, passed uint64 }

// expectMarker has a marker requested from a node, and returns the round for hasPassed.
func (l *lateRetained) expectMarker(b *Batch, origin uint64) (round uint64) {
	l.mu.Lock()
	if l.origins == nil {
		l.origins = map[uint64]markerRounds{}
	}
	round = l.round + 1
	l.origins[origin] = markerRounds{round, l.origins[origin].passed}
	l.mu.Unlock()
	b.e.setTimer(&l.timer, b.now)
	return round
}

// hasPassed reports whether all that a node had published before expectMarker returned the round has been routed here.
func (l *lateRetained) hasPassed(origin, round uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.origins[origin].passed >= round
}

// mergeUnrouted is retainer.merge for a change that is not routed to the ordinary subscribers of this node. at is when its origin
// received it, by that node's clock.
func (l *lateRetained) mergeUnrouted(b *Batch, m *Message, at int64) retainsync.Merged {
	r := &b.e.retainer
	if len(m.Payload) == 0 && m.From == "" { // nobody may have published this deletion
		return r.merge(b, m)
	}
	x := &lateChange{topic: m.Topic, stamp: message.StateOf(m).Stamp, from: m.From, at: at}
	l.mergeMu.Lock()
	defer l.mergeMu.Unlock()
	l.mu.Lock()
	l.merging = x
	l.unlock()
	result := r.merge(b, m)
	en := topicEntry{topic: m.Topic, crossed: true}
	if result == retainsync.Taken {
		b.route(&en) // a later subscription finds the change in the table
	}
	receivers := slices.DeleteFunc(en.deliveries, func(d delivery) bool { return !d.s.kind.has(isClient) })
	switch added, full := l.finishMerge(m, receivers); {
	case added:
		b.e.setTimer(&l.timer, b.now)
	case full:
		b.countDrops(DropMemory, len(receivers))
	}
	return result
}

// unlock releases l.mu after a change.
func (l *lateRetained) unlock() {
	l.any.Store(l.merging != nil || len(l.byTopic) > 0)
	l.mu.Unlock()
}

// finishMerge moves the change m from merging to byTopic, if it has receivers and its live copy has not arrived meanwhile.
func (l *lateRetained) finishMerge(m *Message, receivers []delivery) (added, full bool) {
	l.mu.Lock()
	defer l.unlock()
	x := l.merging
	l.merging = nil
	if x == nil || len(receivers) == 0 {
		return false, false
	}
	l.remove(x.topic)
	if l.size >= maxLateDeliveries {
		return false, true
	}
	for _, d := range receivers {
		if _, fed := x.lacking[d.s]; !fed {
			x.setLacking(d.s, true)
		}
	}
	if len(m.Payload) == 0 {
		x.deletion = message.Keep(m)
	}
	if l.byTopic == nil {
		l.byTopic = map[string]*lateChange{}
	}
	x.round, x.size = l.round+1, len(receivers)
	l.byTopic[x.topic] = x
	l.size += x.size
	return true, false
}

func (x *lateChange) setLacking(s *Session, lacks bool) {
	if x.lacking == nil {
		x.lacking = map[*Session]bool{}
	}
	x.lacking[s] = lacks
}

// remove forgets the change of a topic, if there is one. l.mu is held.
func (l *lateRetained) remove(name string) {
	if x := l.byTopic[name]; x != nil {
		l.size -= x.size
		delete(l.byTopic, name)
	}
	if len(l.byTopic) == 0 {
		l.byTopic = nil
	}
}

// noteFed records that s gets the retained message m, and reports whether s was waiting for it.
func (l *lateRetained) noteFed(s *Session, m *Message) (lacked bool) {
	if !l.any.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.merging; x.is(m) {
		x.setLacking(s, false)
	}
	if x := l.byTopic[m.Topic]; x.is(m) {
		lacked = x.lacking[s]
		delete(x.lacking, s)
	}
	return lacked
}

// is reports whether m makes the change x, which may be nil.
func (x *lateChange) is(m *Message) bool {
	return x != nil && x.stamp == message.StateOf(m).Stamp && x.topic == m.Topic
}

// retainForwarded prepares the routing of the message m from b.peer. It retains m if necessary.
func (b *Batch) retainForwarded(m *Message) {
	l, stamped := &b.e.retainer.late, message.StateOf(m).Stamp != Stamp{}
	switch {
	case b.share != "":
		if m.Retain && stamped {
			b.e.retainer.late.mergeUnrouted(b, m, b.ofPeer.at)
		}
	case !m.Retain:
		l.deliverBefore(b, m)
	case stamped:
		result := b.e.retainer.merge(b, m)
		l.noteLive(m, b.ofPeer.at, result == retainsync.Taken || result == retainsync.Known)
	default: // a queued message loses its stamp in a restart
		l.noteLive(m, b.ofPeer.at, false)
	}
}

// noteLive records that the live copy m, which its origin received at the given time, has arrived.
func (l *lateRetained) noteLive(m *Message, at int64, isMerged bool) {
	if isMerged && !l.any.Load() {
		return
	}
	l.mu.Lock()
	defer l.unlock()
	if l.merging.is(m) {
		l.merging = nil
	}
	if l.byTopic[m.Topic].is(m) {
		l.remove(m.Topic)
	}
	if !isMerged {
		newest := l.unmergedAt(m.Topic)
		*newest = max(*newest, at+unmergedMargin)
	}
}

// unmergedAt returns the element of l.unmerged for a topic. l.mu is held.
func (l *lateRetained) unmergedAt(name string) *int64 {
	if l.unmerged == nil {
		l.unmerged = new([len(l.unmerged)]int64)
	}
	return &l.unmerged[digest.Text(name)%uint64(len(l.unmerged))]
}

// deliverBefore delivers the change of m's topic if m is a later message of the same publisher, which serves as the marker.
func (l *lateRetained) deliverBefore(b *Batch, m *Message) {
	l.mu.Lock()
	x := l.byTopic[m.Topic]
	l.mu.Unlock()
	if x != nil && x.from == m.From && x.at < b.ofPeer.at && x.origin() == hlc.NodeOf(b.peer) {
		l.deliver(b, x)
	}
}

// lateToken returns the token of a marker without its round. A marker can outlive the process that has asked for it.
func (r *retainer) lateToken() string {
	return "retained-" + strconv.FormatUint(r.clock.Node, 36) + "-"
}

// fire asks the origins of the changes for markers. An origin that has left the cluster sends nothing more, so its changes are delivered.
func (l *lateRetained) fire(b *Batch) {
	e, origins := b.e, map[uint64]bool{}
	l.mu.Lock()
	l.round++
	round := l.round
	for _, x := range l.byTopic {
		origins[x.origin()] = true
	}
	for origin, rounds := range l.origins {
		if rounds.passed < rounds.awaited {
			origins[origin] = true
		}
	}
	l.mu.Unlock()
	if len(origins) == 0 {
		return
	}
	e.setTimer(&l.timer, b.now+lateMarkerRetry)
	if e.storeFails() { // it could not take a marker
		return
	}
	token := e.retainer.lateToken() + strconv.FormatUint(round, 10)
	for _, s := range e.links.sessions() {
		peer := strings.TrimPrefix(s.clientID, LinkPrefix)
		if c := s.conn.Load(); c != nil && origins[hlc.NodeOf(peer)] && c.link.isUp() {
			// With the peer itself as the old home, only this node gets the marker.
			e.links.request(b, c, []string{linkproto.CutRequest(peer, token)}, routesync.Request{MayFail: true})
		} else if origins[hlc.NodeOf(peer)] { // a repair does not wait for a link that is down
			l.repairs.release(b, hlc.NodeOf(peer), round)
		}
		delete(origins, hlc.NodeOf(peer))
	}
	for origin := range origins {
		l.deliverFrom(b, origin, round)
	}
}

// handleMarker delivers the changes that have waited for a marker of peer. It ignores the markers of moves.
func (l *lateRetained) handleMarker(b *Batch, token, peer string) {
	number, isOwn := strings.CutPrefix(token, b.e.retainer.lateToken())
	if round, err := strconv.ParseUint(number, 10, 64); isOwn && err == nil {
		l.deliverFrom(b, hlc.NodeOf(peer), round)
	}
}

// deliverFrom delivers the changes of an origin that precede the request of the given round.
func (l *lateRetained) deliverFrom(b *Batch, origin, round uint64) {
	var due []*lateChange
	l.mu.Lock()
	for _, x := range l.byTopic {
		if x.origin() == origin && x.round <= round {
			due = append(due, x)
		}
	}
	if rounds, ok := l.origins[origin]; ok {
		l.origins[origin] = markerRounds{rounds.awaited, max(rounds.passed, round)}
	}
	l.mu.Unlock()
	for _, x := range due {
		l.deliver(b, x)
	}
	l.repairs.release(b, origin, round)
}

// deliver delivers x and then forgets it. Until then, feeds can still report that they have delivered it.
func (l *lateRetained) deliver(b *Batch, x *lateChange) {
	var sessions []*Session
	l.mu.Lock()
	if x.at > *l.unmergedAt(x.topic) {
		sessions = slices.Collect(maps.Keys(x.lacking))
	}
	l.mu.Unlock()
	for _, s := range sessions {
		s.feedLate(b, x)
	}
	l.mu.Lock()
	defer l.unlock()
	if l.byTopic[x.topic] == x {
		l.remove(x.topic)
	}
}
