package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// Publisher is a client with a persistent session that publishes as fast as its in-flight window allows. It keeps its
// session state across connections. After a reconnect it resends the unacknowledged messages, with the same packet
// identifiers and in the same order, and resends the PUBREL of each incomplete QoS 2 exchange [MQTT-4.4.0-1],
// [MQTT-4.6.0-1].
type Publisher struct {
	ID      string
	Login   Login
	Version wire.Version
	Window  int
	Pause   time.Duration // delay between messages; may be 0
	Sources []Source
	Ledger  *Ledger
	Place   *Place
	Roam    func() string // if not nil, replaces Place; see Subscriber.Roam
	Random  *rand.Rand
	// Interrupted, if not nil, is called when a connection ends with an unacknowledged message, which is how MQTT 3 refuses one.
	Interrupted func()
	// StatusTopic, if not empty, gets a retained [Online] on each connection, and a retained [Offline] as its will.
	StatusTopic string
	// Burst, if not nil, ends one Pause early for each value that it gets.
	Burst chan struct{}

	dialer   dialer
	attempts int  // the connections that were tried
	promised bool // the broker has sent a SUBACK, so it must not lose the session

	mu       sync.Mutex
	more     *sync.Cond // signaled when the window or the connection state changes
	flight   []*flying  // unacknowledged messages, in the order in which they were first sent
	released []*flying  // QoS 2 messages that await PUBCOMP, in the order of their PUBRECs
	draining bool       // no new messages are sent
	acked    int        // number of acknowledged messages
	connects int
	current  int       // the attempt that was accepted last
	link     *Conn     // the current connection, or nil
	at       string    // address of the latest connection
	accepted time.Time // start of the latest connection
	served   time.Time // start of the latest connection on which a publication was acknowledged
}

// Source is a stream with a weight, which determines how often the publisher chooses it.
type Source struct {
	*Stream
	Weight int
	Topic  string        // topic to publish to; "" means the stream's topic
	Delay  time.Duration // the delay, if the messages are delayed
}

// flying is an in-flight message.
type flying struct {
	id     uint16
	source *Source
	n      int
	m      wire.Publish
}

// Run publishes until Drain has been called and all messages are acknowledged, or until ctx ends.
func (p *Publisher) Run(ctx context.Context) {
	p.more = sync.NewCond(&p.mu)
	defer context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.link != nil {
			p.link.nc.Close()
		}
		p.more.Broadcast()
	})()
	for ctx.Err() == nil && !p.Over() {
		address, err := locate(ctx, p.Place, p.Roam)
		if err != nil {
			return
		}
		p.session(ctx, address)
		again(ctx)
	}
}

// Over reports whether Drain has been called and all messages are acknowledged.
func (p *Publisher) Over() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.draining && len(p.flight)+len(p.released) == 0
}

// Drain stops the publisher from sending new messages.
func (p *Publisher) Drain() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.draining = true
	if p.more != nil {
		p.more.Broadcast()
	}
}

// Acknowledged returns the number of acknowledged messages and the number of connections so far.
func (p *Publisher) Acknowledged() (acked, connects int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acked, p.connects
}

// Connected reports whether the publisher is connected.
func (p *Publisher) Connected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link != nil
}

// Where returns the address that the client is connected to, or "".
func (p *Publisher) Where() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link == nil {
		return ""
	}
	return p.at
}

// Leave gives up a connection or a connection attempt to address, in the middle of whatever is in flight.
func (p *Publisher) Leave(address string) {
	p.dialer.abort(address)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil && p.at == address {
		p.link.nc.Close()
	}
}

// Resumed reports whether a publication has been acknowledged on a connection that was accepted since t.
func (p *Publisher) Resumed(t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.served.After(t)
}

// The states that a publisher reports on its StatusTopic.
const (
	Online  = "online"
	Offline = "offline"
)

// statusID is the packet identifier of the status, which the in-flight window never reaches.
const statusID = 65535

// Status returns the payload with which the latest accepted connection reports a state.
func (p *Publisher) Status(state string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status(state, p.current).Payload
}

func (p *Publisher) status(state string, attempt int) wire.Publish {
	return wire.Publish{Topic: p.StatusTopic, Payload: fmt.Sprint(state, " ", attempt), QoS: 1, Retain: true, ID: statusID}
}

// session connects, and publishes until that connection ends.
func (p *Publisher) session(ctx context.Context, address string) {
	p.attempts++
	hello := Hello{ID: p.ID, Login: p.Login}
	if p.StatusTopic != "" {
		hello.Will = new(p.status(Offline, p.attempts))
	}
	l, present, err := p.dialer.connect(address, p.Version, hello)
	if err != nil {
		p.Ledger.noteConnectError(p.ID, err)
		return
	}
	defer l.nc.Close()
	if !p.resume(ctx, l, address, present) {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.listen(l)
		l.nc.Close()
		p.mu.Lock()
		p.link = nil
		p.more.Broadcast()
		unacknowledged := len(p.flight)
		p.mu.Unlock()
		if unacknowledged > 0 && p.Interrupted != nil && ctx.Err() == nil {
			p.Interrupted()
		}
	}()
	p.send(l, done)
	l.nc.Close()
	<-done
}

// resume resends the PUBLISH and PUBREL packets that were unacknowledged when the previous connection ended. It does not hold
// p.mu while it waits for the network, because a goroutine that waits for a mutex stops a simulated clock.
func (p *Publisher) resume(ctx context.Context, l *Conn, address string, present bool) bool {
	p.mu.Lock()
	p.link, p.at, p.accepted = l, address, time.Now()
	p.connects++
	p.current = p.attempts
	if !present && p.promised {
		p.Ledger.Broken("%s: the session is gone", p.ID)
	}
	if !present { // the broker owns messages that got a PUBREC; the others are sent as new [MQTT-3.2.2-4]
		p.released = nil
	}
	var unfinished []byte
	for _, f := range p.flight {
		f.m.Dup = present
		unfinished = append(unfinished, f.m.Bytes(p.Version)...)
	}
	for _, f := range p.released {
		unfinished = append(unfinished, AckBytes(wire.TypePubrel, f.id)...)
	}
	p.mu.Unlock()
	if p.StatusTopic != "" {
		unfinished = append(unfinished, p.status(Online, p.attempts).Bytes(p.Version)...)
	}
	if ctx.Err() != nil {
		return false
	}
	if !p.promised { // after a SUBACK, the broker must not lose the session
		if err := l.Subscribe("own/"+p.ID, 0); err != nil {
			return false
		}
		p.promised = true
	}
	return len(unfinished) == 0 || l.Write(unfinished) == nil
}

// send sends new messages until the connection ends, which closes ended.
func (p *Publisher) send(l *Conn, ended <-chan struct{}) {
	for {
		p.mu.Lock()
		for p.link == l && (p.draining && len(p.flight)+len(p.released) > 0 || !p.draining && len(p.flight)+len(p.released) >= p.Window) {
			p.more.Wait()
		}
		if p.link != l || p.draining {
			p.mu.Unlock()
			return
		}
		f := p.next()
		p.mu.Unlock()
		if l.Write(f.m.Bytes(p.Version)) != nil {
			return
		}
		if p.Pause > 0 {
			select {
			case <-time.After(p.Pause): // limits the message rate
			case <-p.Burst:
			case <-ended:
			}
		}
	}
}

// next creates the next message and adds it to the window. p.mu is held.
func (p *Publisher) next() *flying {
	total := 0
	for _, s := range p.Sources {
		total += s.Weight
	}
	pick := p.Random.IntN(total)
	i := 0
	for pick >= p.Sources[i].Weight {
		pick -= p.Sources[i].Weight
		i++
	}
	s := &p.Sources[i]
	filling := p.Random.IntN(300)
	if p.Random.IntN(50) == 0 {
		filling = p.Random.IntN(9000) // can exceed a page, and the size up to which the engine copies payloads
	}
	var due time.Time
	if s.Delay > 0 {
		due = time.Now().Add(s.Delay)
	}
	f := &flying{id: p.free(), source: s}
	f.m = wire.Publish{Topic: s.Topic, QoS: s.qos, Retain: s.kind == Kept, ID: f.id}
	if f.m.Topic == "" {
		f.m.Topic = s.Stream.Topic
	}
	f.n, f.m.Payload = p.Ledger.Send(s.Stream, filling, due)
	p.flight = append(p.flight, f)
	return f
}

// free returns the lowest unused packet identifier. Reusing identifiers early exposes a broker that has forgotten that
// an identifier was released.
func (p *Publisher) free() uint16 {
	for id := uint16(1); ; id++ {
		used := func(f *flying) bool { return f.id == id }
		if !slices.ContainsFunc(p.flight, used) && !slices.ContainsFunc(p.released, used) {
			return id
		}
	}
}

// listen handles acknowledgements until the connection ends.
func (p *Publisher) listen(l *Conn) {
	for {
		k, err := l.Read()
		if err != nil {
			return
		}
		var answer []byte
		p.mu.Lock()
		switch k.Type {
		case wire.TypePuback, wire.TypePubrec:
			answer = p.acknowledged(k)
		case wire.TypePubcomp:
			p.released = slices.DeleteFunc(p.released, func(f *flying) bool { return f.id == k.ID })
			p.more.Broadcast()
		}
		p.mu.Unlock()
		if answer != nil && l.Write(answer) != nil {
			return
		}
	}
}

// acknowledged handles a PUBACK or PUBREC, and returns the packet to send in response, or nil. p.mu is held.
func (p *Publisher) acknowledged(k *wire.Packet) []byte {
	if k.ID == statusID {
		if k.Code >= 0x80 {
			p.Ledger.Broken("%s: status refused with 0x%02x", p.ID, k.Code)
		}
		return nil
	}
	i := slices.IndexFunc(p.flight, func(f *flying) bool { return f.id == k.ID })
	if i < 0 {
		if k.Type == wire.TypePubrec && k.Code < 0x80 && slices.ContainsFunc(p.released, func(f *flying) bool { return f.id == k.ID }) {
			return AckBytes(wire.TypePubrel, k.ID)
		}
		p.Ledger.Broken("%s: acknowledgement of type %d for packet ID %d, which is not in flight", p.ID, k.Type, k.ID)
		return nil
	}
	f := p.flight[i]
	if want := map[byte]byte{1: wire.TypePuback, 2: wire.TypePubrec}[f.source.qos]; k.Type != want {
		p.Ledger.Broken("%s: acknowledgement of type %d for QoS %d", p.ID, k.Type, f.source.qos)
		return nil
	}
	p.flight = slices.Delete(p.flight, i, i+1)
	p.more.Broadcast()
	if k.Code >= 0x80 {
		p.Ledger.Ack(f.source.Stream, f.n, true)
		if k.Code != CodeQuota {
			p.Ledger.Broken("%s: message %s %d refused with 0x%02x", p.ID, f.source.name, f.n, k.Code)
		}
		return nil
	}
	p.acked++
	p.served = p.accepted
	p.Ledger.Ack(f.source.Stream, f.n, false)
	if k.Type == wire.TypePubrec {
		p.released = append(p.released, f)
		return AckBytes(wire.TypePubrel, k.ID)
	}
	return nil
}

// again waits a moment before the next attempt to connect.
func again(ctx context.Context) {
	t := time.NewTimer(5 * time.Millisecond)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
