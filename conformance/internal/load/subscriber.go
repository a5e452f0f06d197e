package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// Subscriber is a client with a persistent session that passes the messages it receives to an audience. It keeps its
// QoS 2 state across connections.
type Subscriber struct {
	ID        string
	Login     Login
	Version   wire.Version
	Window    uint16             // receive maximum
	Batch     int                // number of acknowledgements that are sent together; 0 sends each immediately
	DropAfter int                // number of packets after which it drops its connection; 0 means never
	Work      func()             // if not nil, is called for each message before it is acknowledged
	Record    func(*wire.Packet) // if not nil, gets each message in place of the ledger
	Audience  *Audience
	Filters   []*Filter
	Ledger    *Ledger
	Place     *Place
	// Roam, if set, is used instead of Place. It returns the next address to connect to, or "" if none is available
	// yet. A roaming client leaves its old connection open, and the broker must close it.
	Roam func() string

	holding map[uint16]bool // IDs of delivered QoS 2 messages that await PUBREL
	owed    []byte          // acknowledgements that are not sent yet
	owing   int
	dialer  dialer

	mu       sync.Mutex
	changed  chan struct{} // closed when one of the fields below changes
	online   bool
	promised bool // a SUBACK has arrived, so the broker must not lose the session
	markers  map[string]bool
	connects int
	link     *Conn
	at       string    // address of the last accepted connection
	accepted time.Time // start of that connection

	visits  []string // descriptions of a roaming client's latest connections
	left    *Conn    // the connection that a roaming client has left open
	leaving sync.WaitGroup
}

// Filter is a subscription of a subscriber.
type Filter struct {
	Name     string
	Interest *Interest
	asked    bool // the SUBACK has arrived
	leave    bool // the subscriber should unsubscribe
	left     bool // the UNSUBACK has arrived
}

func (s *Subscriber) Prepare() {
	s.holding, s.markers, s.changed = map[uint16]bool{}, map[string]bool{}, make(chan struct{})
}

// tell wakes the goroutines that wait for a change. s.mu is held.
func (s *Subscriber) tell() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Come makes the subscriber connect and stay connected. Go makes it disconnect and stay offline.
func (s *Subscriber) Come() { s.turn(true) }
func (s *Subscriber) Go()   { s.turn(false) }

func (s *Subscriber) turn(online bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.online = online
	s.tell()
	if !online && s.link != nil {
		_ = s.link.Write(wire.DisconnectBytes(s.Version, 0, nil)) // an error means that it is already closed
		s.link.nc.Close()
	}
}

// Abandon unsubscribes from a filter.
func (s *Subscriber) Abandon(f *Filter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.leave = true
	s.tell()
	if s.link != nil {
		_ = s.link.Write(wire.UnsubscribeBytes(s.Version, 2, nil, f.Name)) // if this fails, the next connection retries
	}
}

// until waits until ready returns true. ready is called with s.mu held.
func (s *Subscriber) until(ctx context.Context, ready func() bool) error {
	for {
		s.mu.Lock()
		ok, changed := ready(), s.changed
		s.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Settled waits until every subscription was acknowledged.
func (s *Subscriber) Settled(ctx context.Context) error {
	err := s.until(ctx, func() bool {
		for _, f := range s.Filters {
			if !f.asked || f.leave && !f.left {
				return false
			}
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("%s: subscriptions were not acknowledged: %w", s.ID, err)
	}
	return nil
}

// Marked waits for a marker message. By then, all messages sent to the subscriber before the marker have arrived.
func (s *Subscriber) Marked(ctx context.Context, marker string) error {
	if err := s.until(ctx, func() bool { return s.markers[marker] }); err != nil {
		return fmt.Errorf("%s: marker did not arrive: %w", s.ID, err)
	}
	return nil
}

// Online reports whether the subscriber should be connected.
func (s *Subscriber) Online() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.online
}

// Connects returns the number of connections so far.
func (s *Subscriber) Connects() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connects
}

// Connected reports whether the subscriber is connected.
func (s *Subscriber) Connected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link != nil
}

// Where returns the address of the current connection, or "" if the subscriber is not connected.
func (s *Subscriber) Where() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return ""
	}
	return s.at
}

// At returns the address of the last accepted connection.
func (s *Subscriber) At() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at
}

// Visits describes a roaming client's latest connections, each with its address and its first and last message.
func (s *Subscriber) Visits() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.visits, "\n")
}

// number names the message of p, which may be nil.
func number(p *wire.Packet) string {
	if p == nil {
		return "nothing"
	}
	name, n, _ := Parse(p.Payload)
	return fmt.Sprint(name, " ", n)
}

// Move makes a roaming client switch to its next address now.
func (s *Subscriber) Move() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != nil {
		_ = s.link.nc.SetReadDeadline(time.Now()) // the pending Read times out
	}
}

// Leave gives up a connection or a connection attempt to address, as a client does whose keep-alive has timed out.
func (s *Subscriber) Leave(address string) {
	s.dialer.abort(address)
	if s.Where() == address {
		s.Move()
	}
}

// Resumed reports whether the client has been accepted since t.
func (s *Subscriber) Resumed(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted.After(t)
}

// watch waits until the broker closes the connection that a roaming client has left open.
func (s *Subscriber) watch(ctx context.Context, l *Conn, at, now string) {
	defer l.nc.Close()
	defer context.AfterFunc(ctx, func() { l.nc.Close() })()
	err := l.nc.SetReadDeadline(time.Now().Add(Timeout))
	for err == nil {
		_, err = l.Read()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil {
		s.Ledger.Broken("G6: %s: connection to %s is still open %v after reconnecting to %s", s.ID, at, Timeout, now)
	}
}

// Run keeps the subscriber connected whenever it should be online, until ctx ends.
func (s *Subscriber) Run(ctx context.Context) {
	defer s.leaving.Wait()
	defer context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.link != nil {
			s.link.nc.Close()
		}
	})()
	for {
		if s.until(ctx, func() bool { return s.online }) != nil {
			return
		}
		address, err := locate(ctx, s.Place, s.Roam)
		if err != nil {
			return
		}
		s.session(ctx, address)
	}
}

// session connects, and receives messages until that connection ends or the client roams.
func (s *Subscriber) session(ctx context.Context, address string) {
	l, present, err := s.dialer.connect(address, s.Version, Hello{ID: s.ID, Login: s.Login, Window: s.Window})
	if err != nil {
		s.Ledger.noteConnectError(s.ID, err)
		again(ctx)
		return
	}
	stays := false
	defer func() {
		if !stays {
			l.nc.Close()
		}
	}()
	s.mu.Lock()
	if old, at := s.left, s.at; old != nil {
		s.left = nil
		s.leaving.Go(func() { s.watch(ctx, old, at, address) })
	}
	s.link, s.at, s.accepted = l, address, time.Now()
	s.connects++
	if !s.online || ctx.Err() != nil {
		s.link = nil
		s.mu.Unlock()
		return
	}
	if !present {
		if s.promised {
			s.Ledger.Broken("%s: the session is gone", s.ID)
		}
		clear(s.holding)
		for _, f := range s.Filters {
			f.asked = f.left
		}
	}
	s.owed, s.owing = nil, 0
	var ask [][]byte
	for i, f := range s.Filters {
		if !f.asked {
			ask = append(ask, SubscribeBytes(s.Version, uint16(100+i), f.Name, f.Interest.QoS))
		}
		if f.leave && !f.left {
			ask = append(ask, wire.UnsubscribeBytes(s.Version, 2, nil, f.Name))
		}
	}
	s.mu.Unlock()
	for _, b := range ask {
		if l.Write(b) != nil {
			break // the next Read reports the failure
		}
	}
	begun := time.Now()
	var first, last *wire.Packet // the first and last PUBLISH of this connection
	for n := 0; ; n++ {
		p, err := l.Read()
		if err == nil && p.Type == wire.TypePublish {
			last = p
			if first == nil {
				first = p
			}
		}
		if s.Roam != nil && (errors.Is(err, os.ErrDeadlineExceeded) || err == nil && s.DropAfter > 0 && n == s.DropAfter) {
			stays = true
			break
		}
		if err != nil || s.DropAfter > 0 && n == s.DropAfter || s.take(l, p) != nil {
			break
		}
	}
	s.mu.Lock()
	s.link = nil
	if stays {
		s.left = l
	}
	if s.Roam != nil {
		s.visits = append(s.visits[max(0, len(s.visits)-19):], fmt.Sprintf("%s (session present: %t) from %s to %s: %s to %s",
			address, present, begun.UTC().Format(clockTime), time.Now().UTC().Format(clockTime), number(first), number(last)))
	}
	s.tell()
	s.mu.Unlock()
}

// take handles a packet.
func (s *Subscriber) take(l *Conn, p *wire.Packet) error {
	switch p.Type {
	case wire.TypePublish:
		switch p.QoS {
		case 0:
			s.hand(p)
		case 1:
			s.hand(p)
			return s.owe(l, AckBytes(wire.TypePuback, p.ID))
		case 2:
			if !s.holding[p.ID] {
				s.holding[p.ID] = true
				s.hand(p)
			}
			return s.owe(l, AckBytes(wire.TypePubrec, p.ID))
		}
	case wire.TypePubrel:
		delete(s.holding, p.ID)
		return s.owe(l, AckBytes(wire.TypePubcomp, p.ID))
	case wire.TypeSuback:
		f := s.Filters[p.ID-100]
		if len(p.Codes) != 1 || p.Codes[0] != f.Interest.QoS {
			s.Ledger.Broken("%s: SUBSCRIBE %s answered with % x", s.ID, f.Name, p.Codes)
			return nil
		}
		s.Ledger.subscribed(f.Interest)
		s.mu.Lock()
		f.asked, s.promised = true, true
		s.tell()
		s.mu.Unlock()
	case wire.TypeUnsuback:
		s.mu.Lock()
		for _, f := range s.Filters {
			if f.leave && !f.left {
				f.left = true
				s.Ledger.unsubscribed(f.Interest)
			}
		}
		s.tell()
		s.mu.Unlock()
	}
	return nil
}

// hand passes a message to the application.
func (s *Subscriber) hand(p *wire.Packet) {
	if marker, ok := strings.CutPrefix(p.Topic, "m/"); ok {
		s.mu.Lock()
		s.markers[marker] = true
		s.tell()
		s.mu.Unlock()
		return
	}
	if s.Record != nil {
		s.Record(p)
		return
	}
	s.Ledger.arrive(s.Audience, s.ID, p)
	if s.Work != nil {
		s.Work()
	}
}

// owe queues an acknowledgement, and sends the queued ones when there are s.Batch of them.
func (s *Subscriber) owe(l *Conn, ack []byte) error {
	s.owed = append(s.owed, ack...)
	if s.owing++; s.owing < s.Batch {
		return nil
	}
	b := s.owed
	s.owed, s.owing = nil, 0
	return l.Write(b)
}

// Observe reads all retained messages that a new subscriber gets below a prefix and checks them against the ledger.
// Each topic must have its last acknowledged value or a later one. Topics in gone must have no retained message.
func Observe(l *Ledger, address string, login Login, prefix string, gone map[string]bool) error {
	marks := l.marks(prefix)
	c, _, err := Connect(address, 5, Hello{ID: "observer", Login: login, Clean: true})
	if err != nil {
		return err
	}
	defer c.nc.Close()
	if err := c.Subscribe(prefix+"#", 0); err != nil {
		return err
	}
	if err := c.nc.SetReadDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	for len(marks) > 0 {
		p, err := c.Read()
		if err != nil {
			topic := slices.Min(slices.Collect(maps.Keys(marks)))
			l.Broken("%d retained messages are lost at %s, such as number %d of %.60s (%v)", len(marks), address, marks[topic], topic, err)
			return nil // reported to the ledger
		}
		if p.Type != wire.TypePublish || !p.Retain {
			continue
		}
		if gone[p.Topic] {
			l.Broken("deleted retained message of %s has reappeared", p.Topic)
			continue
		}
		name, n, ok := Parse(p.Payload)
		if want, wanted := marks[p.Topic]; wanted {
			if !ok || n < want {
				l.Broken("retained message of %s: got %s %d (whole: %t), number %d was acknowledged", p.Topic, name, n, ok, want)
			}
			delete(marks, p.Topic)
		}
	}
	return nil
}
