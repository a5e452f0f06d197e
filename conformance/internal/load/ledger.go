package load

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// Ledger checks deliveries against acknowledgements. Publishers record each message and its acknowledgement, and
// audiences record each delivery. A violated guarantee is recorded as a breach. A Ledger is safe for concurrent use.
type Ledger struct {
	// ForbidRefusals makes each refusal a breach. Set it before the ledger is used.
	ForbidRefusals bool

	mu       sync.Mutex
	clock    int64 // logical clock that orders publications and subscription changes
	streams  map[string]*Stream
	breaches []string
	breached int // number of breaches, including the ones omitted from breaches
	acked    int // messages acknowledged
	arrived  int // messages that have reached an audience for the first time
	faults   Faults
	grown    chan struct{}
}

// Faults counts what has gone wrong for the clients of a ledger.
type Faults struct {
	Lost    int // messages that [Ledger.AwaitDeliveries] has given up on, once for each audience
	Refused int // messages and connections
	Foreign int // deliveries of messages that no publisher of this ledger has sent
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger { return &Ledger{streams: map[string]*Stream{}, grown: make(chan struct{})} }

// Kind selects the guarantee that applies to a stream in addition to delivery.
type Kind int

const (
	Ordinary Kind = iota // messages arrive in order
	Kept                 // retained: the last value is stored
	Later                // delayed: messages arrive in any order, but not before they are due
	Will                 // each will is one message
)

// Stream is the sequence of messages from one publisher to one topic with one QoS. Order is checked per stream.
type Stream struct {
	name  string
	Topic string
	qos   byte
	kind  Kind
	sent  []sending
	acked int // highest number acknowledged, plus 1
}

// sending is one message of a stream.
type sending struct {
	at      int64         // Ledger.clock when the message was first sent
	time    time.Time     // the time when it was first sent
	due     time.Time     // earliest delivery time of a delayed message or will
	took    time.Duration // until the acknowledgement
	acked   bool
	refused bool // rejected with a reason code, so delivery is optional
}

// Audience is a receiver of messages: one session, or all sessions of a shared subscription together.
type Audience struct {
	Name    string
	Shared  bool // a shared subscription, for which order is not checked
	Filters []*Interest
	got     map[string][]int32   // by stream: how often each message has reached the application
	top     map[string]int       // by stream: highest number so far, plus 1
	firstTo map[messageID]string // the member of a shared subscription that got a QoS 2 message first

	orderedFrom int64 // order is checked for the messages that were sent from this value of Ledger.clock on
}

// messageID names message n of a stream.
type messageID struct {
	stream *Stream
	n      int
}

// Interest is one subscription of an audience. since and until are values of Ledger.clock, and are 0 until the
// acknowledgement has arrived.
type Interest struct {
	Prefix string // topic prefix; the suites use only prefix filters
	QoS    byte
	MinQoS byte  // a replay delivers every message with the QoS of its subscription
	since  int64 // when the SUBACK arrived
	until  int64 // when the UNSUBACK arrived
}

// clockTime is the time format of the reports, which matches the nodes' logs.
const clockTime = "15:04:05.000Z"

// NewAudience returns an audience that has received no messages.
func NewAudience(name string, shared bool) *Audience {
	return &Audience{Name: name, Shared: shared, got: map[string][]int32{}, top: map[string]int{}, firstTo: map[messageID]string{}}
}

// breach records a violated guarantee with the current time. l.mu is held.
func (l *Ledger) breach(format string, args ...any) {
	l.breached++
	if len(l.breaches) < 40 {
		l.breaches = append(l.breaches, time.Now().UTC().Format(clockTime+" ")+fmt.Sprintf(format, args...))
	}
}

// Broken records a violated guarantee. Unlike breach, it takes the lock.
func (l *Ledger) Broken(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.breach(format, args...)
}

// Refuse records that the broker has refused a message or a connection.
func (l *Ledger) Refuse(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuse(format, args...)
}

// refuse is Refuse with l.mu held.
func (l *Ledger) refuse(format string, args ...any) {
	l.faults.Refused++
	if l.ForbidRefusals {
		l.breach(format, args...)
	}
}

// noteConnectError records the failed attempt of a client to connect, if a quota was the cause.
func (l *Ledger) noteConnectError(clientID string, err error) {
	if IsOverQuota(err) {
		l.Refuse("%s: %v", clientID, err)
	}
}

// Faults returns the counts so far.
func (l *Ledger) Faults() Faults {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.faults
}

// Verdict returns the breaches, one per line, or "" if there are none.
func (l *Ledger) Verdict() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.breached == 0 {
		return ""
	}
	s := strings.Join(l.breaches, "\n")
	if more := l.breached - len(l.breaches); more > 0 {
		s += fmt.Sprintf("\nand %d more", more)
	}
	return s
}

// Counts returns the number of acknowledged messages and the number of first deliveries to an audience.
func (l *Ledger) Counts() (acked, arrived int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked, l.arrived
}

// Progress returns the number of acknowledged messages, and a channel that is closed when that number grows.
func (l *Ledger) Progress() (int, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked, l.grown
}

// AckedSince returns the number of acknowledged messages that were first sent after t.
func (l *Ledger) AckedSince(t time.Time) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.streams {
		for i := len(s.sent) - 1; i >= 0 && s.sent[i].time.After(t); i-- {
			if s.sent[i].acked {
				n++
			}
		}
	}
	return n
}

// AckTimes returns how long the acknowledgements took for the messages that were first sent in a period.
func (l *Ledger) AckTimes(from, to time.Time) (times []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.streams {
		for _, m := range s.sent {
			if m.acked && m.time.After(from) && m.time.Before(to) {
				times = append(times, m.took)
			}
		}
	}
	return times
}

// Stream creates a stream and adds it to the ledger.
func (l *Ledger) Stream(name, topic string, qos byte, k Kind) *Stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &Stream{name: name, Topic: topic, qos: qos, kind: k}
	l.streams[name] = s
	return s
}

// Send records that the next message of s is about to be sent, and returns its number and its payload. filling is the
// number of padding bytes. due is the earliest time at which a delayed message or will may be published.
func (l *Ledger) Send(s *Stream, filling int, due time.Time) (int, string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clock++
	s.sent = append(s.sent, sending{at: l.clock, time: time.Now(), due: due})
	return len(s.sent) - 1, Compose(s.name, len(s.sent)-1, filling)
}

// Ack records that the broker has acknowledged or rejected message n of s.
func (l *Ledger) Ack(s *Stream, n int, refused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &s.sent[n]
	if refused {
		m.refused = true
		l.refuse("message %s %d was refused", s.name, n)
		return
	}
	if m.acked {
		return
	}
	m.acked, m.took = true, time.Since(m.time)
	s.acked = max(s.acked, n+1)
	l.acked++
	close(l.grown)
	l.grown = make(chan struct{})
}

// subscribed records a SUBACK.
func (l *Ledger) subscribed(x *Interest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clock++
	if x.since == 0 {
		x.since = l.clock
	}
}

// unsubscribed records an UNSUBACK.
func (l *Ledger) unsubscribed(x *Interest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clock++
	x.until = l.clock
}

// arrive records that a message has reached the application of a member of an audience.
func (l *Ledger) arrive(a *Audience, member string, p *wire.Packet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	name, n, ok := Parse(p.Payload)
	if !ok {
		l.breach("%s: damaged payload on %s: %.80q", a.Name, p.Topic, p.Payload)
		return
	}
	s := l.streams[name]
	if s == nil || n >= len(s.sent) {
		l.faults.Foreign++
		l.breach("%s: message %s %d was never sent", a.Name, name, n)
		return
	}
	if s.Topic != p.Topic {
		l.breach("%s: message %s %d on topic %s, want %s", a.Name, name, n, p.Topic, s.Topic)
	}
	x := a.interest(s.Topic)
	if x == nil {
		l.breach("%s: message %s %d on %s matches no subscription", a.Name, name, n, p.Topic)
		return
	}
	if x.until != 0 && s.sent[n].at > x.until {
		l.breach("%s: message %s %d was published after UNSUBACK", a.Name, name, n)
	}
	qos := min(s.qos, x.QoS)
	if want := max(qos, x.MinQoS); p.QoS != want {
		l.breach("%s: message %s %d with QoS %d, want %d", a.Name, name, n, p.QoS, want)
	}
	if due := s.sent[n].due; !due.IsZero() && time.Now().Before(due) {
		l.breach("%s: message %s %d came %v before it was due", a.Name, name, n, time.Until(due).Round(time.Millisecond))
	}
	got := a.got[name]
	if n >= len(got) {
		got = append(got, make([]int32, n+1-len(got))...)
		a.got[name] = got
	}
	got[n]++
	if got[n] > 1 {
		if qos == 2 {
			first := cmp.Or(a.firstTo[messageID{s, n}], member)
			l.breach("%s: message %s %d of QoS 2 came %d times: first to %s, now to %s", a.Name, name, n, got[n], first, member)
		}
		return
	}
	if qos == 2 && a.Shared {
		a.firstTo[messageID{s, n}] = member
	}
	l.arrived++
	if n+1 < a.top[name] && !a.Shared && s.sent[n].at >= a.orderedFrom && (s.kind == Ordinary || s.kind == Kept) {
		l.breach("%s: message %s %d first arrived after message %d", a.Name, name, n, a.top[name]-1)
	}
	a.top[name] = max(a.top[name], n+1)
}

// Receiver returns an audience that is not an MQTT client, and the function that records a delivery to it. The audience
// must get every later message under prefix at least once, in any order.
func (l *Ledger) Receiver(name, prefix string) (a *Audience, deliver func(topic, payload string)) {
	a = NewAudience(name, true)
	a.Filters = []*Interest{{Prefix: prefix}}
	l.subscribed(a.Filters[0])
	return a, func(topic, payload string) { l.arrive(a, name, &wire.Packet{Topic: topic, Payload: payload}) }
}

// Recorder returns the audience of a client that does not belong to the load, and the function that records a delivery to
// it. The client has subscribed to everything under prefix with QoS 2.
func (l *Ledger) Recorder(name, prefix string) (a *Audience, deliver func(*wire.Packet)) {
	a = NewAudience(name, false)
	a.Filters = []*Interest{{Prefix: prefix, QoS: 2}}
	l.subscribed(a.Filters[0])
	return a, func(p *wire.Packet) { l.arrive(a, name, p) }
}

// RequireOrder says whether the messages that are sent from now on must reach the audience in order. Earlier ones no longer have to.
func (l *Ledger) RequireOrder(a *Audience, required bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a.orderedFrom = math.MaxInt64
	if required {
		a.orderedFrom = l.clock + 1
	}
}

// Duplicates returns how many deliveries to the audience repeated an earlier one.
func (l *Ledger) Duplicates(a *Audience) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, got := range a.got {
		for _, times := range got {
			count += max(0, int(times)-1)
		}
	}
	return count
}

// Received returns how many messages of the sources the audience has received, of those that were first sent in a period.
func (l *Ledger) Received(a *Audience, sources []Source, from, to time.Time) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range sources {
		for n, times := range a.got[s.name] {
			if sent := s.sent[n].time; times > 0 && sent.After(from) && sent.Before(to) {
				count++
			}
		}
	}
	return count
}

func (a *Audience) interest(topic string) *Interest {
	for _, x := range a.Filters {
		if strings.HasPrefix(topic, x.Prefix) {
			return x
		}
	}
	return nil
}

// Missing returns descriptions of the messages that the audience should have received but has not, and their total
// count. most limits the number of descriptions. Messages that are not due yet are ignored.
func (l *Ledger) Missing(a *Audience, most int) (texts []string, count int) {
	return l.MissingAt(a, most, time.Now())
}

// MissingAt is Missing for the messages that were sent and due at t. Publishers may therefore keep running.
func (l *Ledger) MissingAt(a *Audience, most int, t time.Time) (texts []string, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, s := range l.streams {
		x := a.interest(s.Topic)
		if x == nil || x.since == 0 {
			continue
		}
		got := a.got[name]
		for n := range s.sent {
			m := &s.sent[n]
			if !m.acked || m.at < x.since || x.until != 0 || n < len(got) && got[n] > 0 || m.due.After(t) || m.time.After(t) {
				continue
			}
			count++
			if len(texts) < most {
				texts = append(texts, fmt.Sprintf("%s %d (QoS %d, sent at %s)", name, n, s.qos, m.time.UTC().Format(clockTime)))
			}
		}
	}
	slices.Sort(texts)
	return texts, count
}

// LastDue returns the latest due time of all acknowledged delayed messages and wills.
func (l *Ledger) LastDue() (last time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.streams {
		for _, m := range s.sent {
			if m.acked && m.due.After(last) {
				last = m.due
			}
		}
	}
	return last
}

// marks maps the topic of each retained stream below prefix to the lowest message number that a new subscriber may
// receive on that topic.
func (l *Ledger) marks(prefix string) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	marks := map[string]int{}
	for _, s := range l.streams {
		if s.kind == Kept && s.acked > 0 && strings.HasPrefix(s.Topic, prefix) {
			marks[s.Topic] = s.acked - 1
		}
	}
	return marks
}

var checksums = crc32.MakeTable(crc32.Castagnoli)

// Compose returns a payload with the stream name, the message number, padding derived from both, and a checksum.
func Compose(name string, n, filling int) string {
	b := append([]byte(name), ' ')
	b = append(strconv.AppendInt(b, int64(n), 10), ' ')
	x := uint32(n)*2654435761 + uint32(len(name))
	for range filling {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		b = append(b, 'a'+byte(x>>8)%26)
	}
	return fmt.Sprintf("%s %08x", b, crc32.Checksum(b, checksums))
}

// Parse returns the stream name and the message number of a payload from Compose. ok is false if it is damaged.
func Parse(b string) (name string, n int, ok bool) {
	if len(b) < 9 {
		return "", 0, false
	}
	text, sum := b[:len(b)-9], b[len(b)-8:]
	if fmt.Sprintf("%08x", crc32.Checksum([]byte(text), checksums)) != sum {
		return "", 0, false
	}
	name, rest, ok := strings.Cut(text, " ")
	number, _, ok2 := strings.Cut(rest, " ")
	n, err := strconv.Atoi(number)
	return name, n, ok && ok2 && err == nil && n >= 0
}
