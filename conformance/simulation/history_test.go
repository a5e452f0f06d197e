package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A moment is the simulated time since the start of the scenario. Every packet takes time, so a cause is earlier than its effect.
type moment = time.Duration

// never is later than any moment, and can be added to without overflow.
const never moment = 1 << 58

var bubbleStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func now() moment { return time.Since(bubbleStart) }

func seconds(n uint32) time.Duration { return time.Duration(n) * time.Second }

// formatMoment uses the format of the nodes' log.
func formatMoment(t moment) string {
	if t >= never {
		return "never"
	}
	return bubbleStart.Add(t).Format("04:05.000")
}

// A span is a period. That of a request lasts until its success is reported, and the request takes effect somewhere within it.
type span struct{ from, to moment }

var notYet = span{never, never}

func begin() span { return span{now(), never} }

func (s span) overlaps(o span) bool { return s.from <= o.to && o.from <= s.to }
func (s span) contains(o span) bool { return s.from <= o.from && o.to <= s.to }
func (s span) String() string       { return formatMoment(s.from) + " to " + formatMoment(s.to) }

// A history is what the clients and the operator have done and seen. It is all that the model knows.
type history struct {
	mu sync.Mutex // guards the history and the devices; never held across a wait

	unreplicated bool
	connections  map[string][]*connection // by client ID, in order
	sessions     []*session
	messages     []*message // by number
	requests     []*request
	denials      []*denial
	removals     []*removal
	disturbances []*disturbance
	unready      map[string][]moment // the failed health checks of each member
	unclaimed    map[string][]moment // when a node has accepted each client ID without the registry
	exported     map[*message]bool   // what has left the outbox
	dropped      map[drop]bool       // the messages that nodes have reported as dropped at a limit
	counted      map[string]int      // by client ID: such drops whose message is not known, because it was on disk
}

// drop is a message that was dropped for a client.
type drop struct {
	client  string
	message *message
}

// identifyDrop names the message of a drop that has just been counted. From then on, that drop excuses no other loss.
func (h *history) identifyDrop(client, topic string, payload []byte) {
	if m := h.findMessage(topic, payload); m != nil && h.counted[client] > 0 {
		h.counted[client]--
		h.dropped[drop{client, m}] = true
	}
}

// anyClient is the key in history.counted of the drops for which no client is known.
const anyClient = ""

func (h *history) countedFor(client string) int { return h.counted[client] + h.counted[anyClient] }

// mayHaveDropped reports whether a node has reported m as dropped for a client, or a drop whose message is not known.
func (h *history) mayHaveDropped(client string, m *message) bool {
	return h.dropped[drop{client, m}] || h.countedFor(client) > 0
}

// An ending is the way in which a client stops using a connection.
type ending string

const (
	dropped      ending = "dropped"      // closed without DISCONNECT
	disconnected ending = "disconnected" // DISCONNECT was sent
	abandoned    ending = "abandoned"    // left open, and only pings are sent
	silenced     ending = "silenced"     // left open, and nothing is sent
	lost         ending = "lost"         // the node has refused or closed it, or has stopped answering
)

// A connection begins with a CONNECT. The node may have accepted it even if no CONNACK has arrived.
type connection struct {
	packet.Connect
	index      int // among those of its client
	node       string
	opened     span
	present    bool
	session    *session // nil unless it was accepted
	will       *message
	left       moment // when the client stopped using it
	closed     moment
	ending     ending
	unanswered int               // requests
	code       packet.ReasonCode // of the CONNACK or the node's DISCONNECT
}

func (k *connection) isClean() bool { return k.SessionExpiry == 0 }

func (k *connection) String() string {
	return fmt.Sprintf("connection of %s (v%d, user %q, clean start %t, expiry %d) to %s: opened %v, present %t, %s at %s, closed at %s, code %#x",
		k.ClientID, k.Version, k.Username, k.CleanStart, k.SessionExpiry, k.node, k.opened, k.present, k.ending, formatMoment(k.left), formatMoment(k.closed), byte(k.code))
}

// A session begins with a CONNACK without Session Present.
type session struct {
	client        string
	isProbe       bool // it subscribes, reads the retained messages and leaves
	connections   []*connection
	subscriptions []*subscription
	deliveries    []*delivery
	unreleased    map[uint16]*delivery // those with QoS 2 that await their PUBREL
	displaced     []*delivery          // those whose identifier came with another message instead
}

// A subscription is one SUBSCRIBE, for all topics that have a prefix. Different prefixes of a session do not overlap.
// A prefix that does not end with a slash is a whole topic.
type subscription struct {
	packet.Subscription
	prefix        string
	id            uint32
	conn          *connection
	made, removed span
}

func (s *subscription) matches(topic string) bool { return strings.HasPrefix(topic, s.prefix) }
func (s *subscription) isShared() bool            { return strings.HasPrefix(s.Filter, "$share/") }
func (s *subscription) isReplay() bool            { return strings.HasPrefix(s.Filter, "$replay/") }

// declinesRetained reports whether the subscription must not get retained messages. For a replay, "retained messages are not sent".
func (s *subscription) declinesRetained() bool { return s.RetainHandling == 2 || s.isReplay() }

// below returns a topic or a filter that has a subscription's prefix.
func below(prefix, level string) string {
	if strings.HasSuffix(prefix, "/") {
		return prefix + level
	}
	return prefix
}

func (s *subscription) String() string {
	return fmt.Sprintf("subscription of %s to %.30s (QoS %d): made %v, removed %v", s.conn.ClientID, s.Filter, s.QoS, s.made, s.removed)
}

// A message is a PUBLISH or a will. Its payload begins with its number.
type message struct {
	number        int
	topic         string
	qos           packet.QoS
	retain        bool
	deletes       bool // the payload is empty
	padding       int
	expiry, delay uint32      // in seconds
	conn          *connection // on which it was first sent
	sent          span
	resent        bool
}

func (m *message) isWill() bool { return m.conn.will == m }

func (m *message) payload() []byte {
	if m.deletes {
		return nil
	}
	return []byte(strconv.Itoa(m.number) + " " + strings.Repeat("x", m.padding))
}

func (m *message) String() string {
	text := fmt.Sprintf("message %d of %s on %s to %.30s (QoS %d", m.number, m.conn.ClientID, m.conn.node, m.topic, m.qos)
	add := func(applies bool, property ...any) {
		if applies {
			text += ", " + fmt.Sprint(property...)
		}
	}
	add(m.isWill(), "will")
	add(m.retain, "retained")
	add(m.deletes, "empty")
	add(m.resent, "resent")
	add(m.expiry > 0, "expiry ", m.expiry)
	add(m.delay > 0, "delay ", m.delay)
	return fmt.Sprintf("%s): sent %v", text, m.sent)
}

// A delivery is a PUBLISH that a client has passed to its application.
type delivery struct {
	packet.Publish // without topic and payload
	message        *message
	conn           *connection
	at             moment
}

func (d *delivery) String() string {
	return fmt.Sprintf("delivery of %d on %s at %s (QoS %d, ID %d, retain %t, dup %t)", d.message.number, d.conn.node, formatMoment(d.at), d.QoS, d.PacketID, d.Retain, d.Dup)
}

// A request is a packet that needs an answer. Its span ends with any answer.
type request struct {
	span
	kind  packet.Type
	topic string
	conn  *connection
	code  packet.ReasonCode
}

// A denial forbids a user the topics that have a prefix. Without a prefix, it forbids the login.
type denial struct {
	user, prefix    string
	imposed, lifted span
	disconnects     bool // it also ends the connections that exist
}

// A removal is a kick of a client, or the deletion of its session. Its span ends with any answer.
type removal struct {
	span
	client             string
	deletes, succeeded bool
}

// A cause is a set of kinds of disturbance.
type cause uint

const (
	planned        cause = 1 << iota // a node is drained, restarted, added or removed
	crashed                          // a process has ended
	silent                           // a host has lost its power
	partition                        // a node is cut off from all others
	brokenLink                       // two nodes are cut off from each other
	slowNetwork                      // links are slow
	slowOrFullDisk                   // of one node
	stalledDisks                     // of all nodes
	aside                            // a node says that it has stepped aside
	harmless                         // derived by the model: a fault is too short to disconnect anybody
	lagging                          // packets or syncs are late, by less than any timeout
	wrongClock
	outage // derived by the model: there are more faults at once than the copies tolerate, or a bad network or disk lasts long

	badNetwork = partition | brokenLink | slowNetwork
	badDisk    = slowOrFullDisk | stalledDisks
	anyFault   = crashed | silent | badNetwork | badDisk | outage
	anyCause   = anyFault | planned | lagging
	// isolating are the causes that can leave a running node without a quorum.
	isolating = badNetwork | badDisk | outage
)

// A disturbance is a fault or a planned step. A fault ends when its cause is removed, whatever the cluster does then.
type disturbance struct {
	span
	cause cause
	node  string
}

// update calls change with the history locked.
func (h *history) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

// addMessage numbers a message that is sent on k now.
func (h *history) addMessage(k *connection, m message) *message {
	m.number, m.conn, m.sent = len(h.messages), k, begin()
	h.messages = append(h.messages, &m)
	return &m
}

// findMessage returns the message that has exactly this topic and payload, or nil.
func (h *history) findMessage(topic string, payload []byte) *message {
	text, _, _ := strings.Cut(string(payload), " ")
	n, err := strconv.Atoi(text)
	if err != nil || n >= len(h.messages) || h.messages[n].topic != topic || !slices.Equal(h.messages[n].payload(), payload) {
		return nil
	}
	return h.messages[n]
}

// excerpt returns the few events that concern a client around a moment, and those of m, which may be nil.
func (h *history) excerpt(client string, at moment, m *message) string {
	type event struct {
		at   moment
		what fmt.Stringer
	}
	var events, candidates []event
	keepNearest := func(to moment) {
		next, _ := slices.BinarySearchFunc(candidates, to, func(e event, t moment) int { return cmp.Compare(e.at, t+1) })
		for _, e := range candidates[max(next-2, 0):min(next+2, len(candidates))] {
			if !slices.Contains(events, e) {
				events = append(events, e)
			}
		}
		candidates = nil
	}
	addConnections := func(client string, around moment) {
		for _, k := range h.connections[client] {
			candidates = append(candidates, event{k.opened.from, k})
		}
		keepNearest(around)
	}
	addConnections(client, at)
	if m != nil {
		addConnections(m.conn.ClientID, m.sent.from)
		for _, s := range h.sessions {
			for _, x := range s.subscriptions {
				if s.client == client && x.matches(m.topic) {
					candidates = append(candidates, event{x.made.from, x})
				}
			}
		}
		keepNearest(at)
		for _, s := range h.sessions {
			for _, d := range s.deliveries {
				if s.client == client && d.message.topic == m.topic {
					candidates = append(candidates, event{d.at, d})
				}
			}
		}
		keepNearest(at)
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	var text strings.Builder
	for _, e := range events {
		fmt.Fprintf(&text, "\n    %s %v", formatMoment(e.at), e.what)
	}
	return text.String()
}
