package inproc_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broker is an engine with the listener of a gateway.
type broker struct {
	*testing.T
	*engine.Clock
	e *engine.Engine
	l *engine.Listener
}

func newBroker(t *testing.T, change func(*engine.Options, *engine.Zone)) *broker {
	t.Helper()
	b := &broker{T: t, Clock: engine.NewClock(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))}
	s, z := engine.DefaultSettings(), engine.DefaultZone()
	s.SysInterval, s.SysHeartbeat = 0, 0
	o := engine.Options{Now: b.Now, Settings: &s}
	if change != nil {
		change(&o, &z)
	}
	o.Zones = map[string]engine.Zone{"gateway": z}
	var err error
	if b.e, err = engine.New(o); err != nil {
		t.Fatal(err)
	}
	if b.l, err = b.e.AddListener(engine.ListenerOptions{Name: "sn", Protocol: "sn:udp", ProtoName: "MQTT-SN", Zone: "gateway"}); err != nil {
		t.Fatal(err)
	}
	return b
}

var device = engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.7:1884")}

// client is a Client whose errors end the test.
type client struct {
	*inproc.Client
	b *broker
}

func (b *broker) dial(wake func()) client {
	b.Helper()
	c, err := inproc.Dial(b.l, device, wake)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	return client{c, b}
}

// connect opens a connection that has to be let in.
func (b *broker) connect(p packet.Connect) client {
	b.Helper()
	c := b.dial(nil)
	c.send(&p)
	if ack := want[*packet.Connack](c); ack.Code != packet.Success {
		b.Fatalf("CONNACK of %q: got %v, want success", p.ClientID, ack.Code)
	}
	return c
}

func (c client) send(list ...packet.Packet) {
	c.b.Helper()
	if err := c.Send(list...); err != nil {
		c.b.Fatal(err)
	}
}

// want takes the next packet, which must be of type T.
func want[T packet.Packet](c client) T {
	c.b.Helper()
	p := c.Next()
	got, ok := p.(T)
	if !ok {
		c.b.Fatalf("got %T %+v, want %T", p, p, got)
	}
	return got
}

func (c client) silent() {
	c.b.Helper()
	if p := c.Next(); p != nil {
		c.b.Fatalf("got %T %+v, want nothing", p, p)
	}
}

func (c client) subscribe(filter string, qos packet.QoS) {
	c.b.Helper()
	c.send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: qos}}})
	if a := want[*packet.Suback](c); a.Codes[0] != packet.ReasonCode(qos) {
		c.b.Fatalf("SUBACK of %q: got %v, want %d", filter, a.Codes, qos)
	}
}

func (c client) expect(topic, payload string) *packet.Publish {
	c.b.Helper()
	p := want[*packet.Publish](c)
	if string(p.Topic) != topic || string(p.Payload) != payload {
		c.b.Fatalf("got %.50q on %q, want %.50q on %q", p.Payload, p.Topic, payload, topic)
	}
	return p
}

func pub(topic, payload string, qos packet.QoS, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: id}
}

func ack(kind packet.Type, id uint16) *packet.Ack { return &packet.Ack{Kind: kind, PacketID: id} }

// login lets in who has the password "secret"; it blocks if wait is not nil.
type login struct {
	wait chan struct{}
	seen engine.ConnectRequest
}

func (l *login) Blocking() bool { return l.wait != nil }

func (l *login) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	l.seen = *r
	if l.wait != nil {
		<-l.wait
	}
	if string(r.Password) != "secret" {
		return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword}
	}
	return engine.Decision{Result: engine.Allow}
}

// A client asks the same authenticators as any other, and is in the same lists.
func TestConnect(t *testing.T) {
	b := newBroker(t, func(_ *engine.Options, z *engine.Zone) { z.Mountpoint = "site/" })
	auth := &login{}
	b.e.AddAuthenticator("login", 0, auth)
	hello := packet.Connect{CleanStart: true, ClientID: "d", HasUsername: true, Username: "u", HasPassword: true, Password: []byte("wrong"), KeepAlive: 30}
	c := b.dial(nil)
	c.send(&hello)
	if got := want[*packet.Connack](c).Code; !got.Failed() || !c.Closed() {
		t.Errorf("wrong password: got %v, closed %v", got, c.Closed())
	}
	if err := c.Send(&packet.Pingreq{}); err != inproc.ErrClosed {
		t.Errorf("after the end: got %v, want ErrClosed", err)
	}
	if s := auth.seen; s.ProtoName != "MQTT-SN" || s.Peer != device.Peer || s.Listener != "sn" || s.Zone != "gateway" || s.Username != "u" {
		t.Errorf("the authenticator saw %+v", s)
	}
	hello.Password = []byte("secret")
	b.connect(hello)
	i, ok := b.e.Client("d")
	if !ok || i.ProtoName != "MQTT-SN" || i.ProtoVer != packet.V5 || i.Peer != device.Peer || i.KeepAlive != 30 || i.Protocol != "sn:udp" || i.Mountpoint != "site/" {
		t.Errorf("in the list: %v %+v", ok, i)
	}
	if n := b.l.Info().CurrentConnections; n != 1 {
		t.Errorf("connections of the listener: got %d, want 1", n)
	}
	b.l.Remove()
	if _, err := inproc.Dial(b.l, device, nil); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("listener that is gone: got %v, want engine.ErrClosed", err)
	}
}

// While a login takes its time nothing more is taken, and wake tells when it has ended.
func TestSlowLogin(t *testing.T) {
	b := newBroker(t, nil)
	auth := &login{wait: make(chan struct{})}
	b.e.AddAuthenticator("login", 0, auth)
	more := make(chan struct{}, 1)
	c := b.dial(func() {
		select {
		case more <- struct{}{}:
		default:
		}
	})
	c.send(&packet.Connect{CleanStart: true, ClientID: "d", HasPassword: true, Password: []byte("secret")}, pub("t", "x", 1, 7))
	if err := c.Send(&packet.Pingreq{}); err != inproc.ErrBusy {
		t.Fatalf("got %v, want ErrBusy", err)
	}
	if err := c.SetWill(nil); err != inproc.ErrBusy {
		t.Fatalf("SetWill: got %v, want ErrBusy", err)
	}
	c.silent()
	close(auth.wait)
	for c.Send(&packet.Pingreq{}) == inproc.ErrBusy {
		<-more
	}
	// The goroutine of the login may still be writing the responses.
	next := func() packet.Packet {
		for {
			if p := c.Next(); p != nil {
				return p
			}
			<-more
		}
	}
	if a, ok := next().(*packet.Connack); !ok || a.Code != packet.Success {
		t.Errorf("got %+v, want a successful CONNACK", a)
	}
	if a, ok := next().(*packet.Ack); !ok || a.Kind != packet.TypePuback || a.PacketID != 7 {
		t.Errorf("got %+v, want PUBACK 7", a)
	}
	if _, ok := next().(*packet.Pingresp); !ok {
		t.Error("the third packet is not PINGRESP")
	}
}

func TestPublish(t *testing.T) {
	for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
		b := newBroker(t, nil)
		from := b.connect(packet.Connect{Version: v, CleanStart: true, ClientID: "from"})
		to := b.connect(packet.Connect{Version: v, CleanStart: true, ClientID: "to"})
		to.subscribe("a/+", 2)
		for qos := range packet.QoS(3) {
			id := uint16(qos) * 10
			from.send(pub("a/b", fmt.Sprint(qos), qos, id))
			p := to.expect("a/b", fmt.Sprint(qos))
			if p.QoS != qos {
				t.Errorf("%v: got QoS %d, want %d", v, p.QoS, qos)
			}
			switch qos {
			case 1:
				if a := want[*packet.Ack](from); a.Kind != packet.TypePuback || a.PacketID != id {
					t.Errorf("%v: got %+v, want PUBACK", v, a)
				}
				to.send(ack(packet.TypePuback, p.PacketID))
			case 2:
				if a := want[*packet.Ack](from); a.Kind != packet.TypePubrec || a.PacketID != id {
					t.Errorf("%v: got %+v, want PUBREC", v, a)
				}
				from.send(ack(packet.TypePubrel, id))
				want[*packet.Ack](from)
				to.send(ack(packet.TypePubrec, p.PacketID))
				want[*packet.Ack](to)
				to.send(ack(packet.TypePubcomp, p.PacketID))
			}
		}
		if s, _ := b.e.Session("to"); s.Inflight != 0 {
			t.Errorf("%v: %d deliveries are open", v, s.Inflight)
		}
		from.silent()
		to.silent()
	}
}

// A device that numbers its publications with 0 gets its answer, and one that a strict zone does not forgive is cut
// off.
func TestLenient(t *testing.T) {
	for _, lenient := range []bool{true, false} {
		b := newBroker(t, func(_ *engine.Options, z *engine.Zone) { z.Lenient = lenient })
		c := b.connect(packet.Connect{Version: packet.V311, CleanStart: true, ClientID: "d"})
		c.send(pub("t", "", 1, 0))
		if !lenient {
			c.silent()
			if !c.Closed() {
				t.Error("strict: the connection goes on")
			}
		} else if a := want[*packet.Ack](c); a.Kind != packet.TypePuback || a.PacketID != 0 {
			t.Errorf("got %+v, want PUBACK 0", a)
		}
	}
}

// Who takes nothing costs nobody else anything and loses no message of QoS 1; what is not acknowledged comes again.
func TestBackPressure(t *testing.T) {
	b := newBroker(t, func(o *engine.Options, z *engine.Zone) { o.Settings.MaxOutput, z.MaxQueueBytes = 50<<10, 50<<10 })
	hello := packet.Connect{ClientID: "slow", SessionExpiry: 3600, ReceiveMaximum: 5}
	slow := b.connect(hello)
	slow.subscribe("#", 1)
	p := b.connect(packet.Connect{CleanStart: true, ClientID: "p"})
	payload := strings.Repeat("x", 1000)
	for range 1000 {
		p.send(pub("q0", payload, 0, 0))
	}
	const n = 100
	for i := range n {
		p.send(pub("q1", fmt.Sprint(i), 1, 1))
		want[*packet.Ack](p)
	}
	got := 0
	for range 1000 {
		if m, ok := slow.Next().(*packet.Publish); !ok || m.QoS != 0 {
			if ok && string(m.Payload) != "0" {
				t.Fatalf("got %q, want the first of QoS 1", m.Payload)
			}
			break
		}
		got++
	}
	if dropped := b.e.Metrics()[engine.OutputDropped]; got+int(dropped) != 1000 || got < 100 || got > 200 {
		t.Errorf("QoS 0: %d came and %d were dropped, of 1000 with room for some 165", got, dropped)
	}
	for i := 1; i < 5; i++ {
		slow.expect("q1", fmt.Sprint(i))
	}
	slow.silent() // five are open
	slow.Close()
	slow = b.connect(hello)
	for i := range n {
		slow.send(ack(packet.TypePuback, slow.expect("q1", fmt.Sprint(i)).PacketID))
	}
	slow.silent()

	large := strings.Repeat("y", 900_000)
	p.send(pub("large", large, 1, 1), pub("next", "", 1, 2))
	slow.expect("large", large)
	slow.expect("next", "")
}

// Who sends more than a limit allows is told to wait.
func TestBusy(t *testing.T) {
	b := newBroker(t, func(_ *engine.Options, z *engine.Zone) { z.PublishLimit = engine.RateLimit{Rate: 10, Burst: 5} })
	woken := 0
	c := b.dial(func() { woken++ })
	c.send(&packet.Connect{CleanStart: true, ClientID: "p"})
	n := 0
	for c.Send(pub("t", "", 0, 0)) == nil {
		if n++; n > 100 {
			t.Fatal("no limit")
		}
	}
	if err := c.Send(pub("t", "", 0, 0)); n != 6 || err != inproc.ErrBusy {
		t.Errorf("got %v after %d publications, want ErrBusy after 6", err, n)
	}
	before := woken
	b.Pass(b.e, time.Second)
	if woken == before {
		t.Error("nobody was told that it goes on")
	}
	c.send(pub("t", "", 0, 0))
}

func TestSetWill(t *testing.T) {
	b := newBroker(t, func(_ *engine.Options, z *engine.Zone) { z.Mountpoint, z.MaxQoS = "site/", 1 })
	watch := b.connect(packet.Connect{CleanStart: true, ClientID: "watch"})
	watch.subscribe("will/#", 1)
	hello := packet.Connect{CleanStart: true, ClientID: "d", Will: &packet.Will{Topic: "will/old", Payload: []byte("old")}}

	c := b.connect(hello)
	payload := []byte("new")
	if err := c.SetWill(&packet.Will{Topic: "will/new", Payload: payload, QoS: 1}); err != nil {
		t.Fatal(err)
	}
	copy(payload, "???") // it was copied
	if i, _ := b.e.Client("d"); i.WillTopic != "site/will/new" {
		t.Errorf("in the list: got %q", i.WillTopic)
	}
	for _, bad := range []struct {
		w    packet.Will
		want packet.ReasonCode
	}{{packet.Will{Topic: "will/#"}, packet.TopicNameInvalid}, {packet.Will{Topic: "will", QoS: 2}, packet.QoSNotSupported}} {
		if err := c.SetWill(&bad.w); err != bad.want {
			t.Errorf("%+v: got %v, want %v", bad.w, err, bad.want)
		}
	}
	c.Close()
	if m := watch.expect("will/new", "new"); m.QoS != 1 {
		t.Errorf("got QoS %d, want 1", m.QoS)
	}
	if err := c.SetWill(nil); err != inproc.ErrClosed {
		t.Errorf("after the end: got %v, want ErrClosed", err)
	}

	c = b.connect(hello)
	if err := c.SetWill(nil); err != nil {
		t.Fatal(err)
	}
	c.Close()
	watch.silent()

	early := b.dial(nil)
	if err := early.SetWill(&packet.Will{Topic: "will/early"}); err != packet.ProtocolError {
		t.Errorf("before CONNECT: got %v, want a protocol error", err)
	}
}

// The will that holds is the one that a crash of the broker leaves.
func TestSetWillIsStored(t *testing.T) {
	mem := store.NewMemory(false)
	b := newBroker(t, func(o *engine.Options, _ *engine.Zone) { o.Store = mem })
	c := b.dial(nil)
	c.send(&packet.Connect{ClientID: "d", SessionExpiry: 3600, Will: &packet.Will{Topic: "old"}})
	mem.CommitAll()
	b.Pass(b.e, time.Second)
	want[*packet.Connack](c)
	if err := c.SetWill(&packet.Will{Topic: "new", Payload: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	mem.CommitAll()

	b = newBroker(t, func(o *engine.Options, _ *engine.Zone) { o.Store = mem.Crash(0) })
	var wills []string
	b.e.AddHooks("test", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		if !m.Sys {
			wills = append(wills, m.Topic+" "+string(m.Payload))
		}
		return false, packet.Success
	}})
	b.Pass(b.e, time.Minute)
	if fmt.Sprint(wills) != "[new x]" {
		t.Errorf("after a crash: got %q, want the new will", wills)
	}
}

// A client id is one, whatever its client is made of.
func TestTakeover(t *testing.T) {
	b := newBroker(t, nil)
	driver, err := transport.New(b.e, transport.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer driver.Close(context.Background())
	socket, err := driver.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	l, err := b.e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
	if err != nil {
		t.Fatal(err)
	}
	if err := socket.Serve(l); err != nil {
		t.Fatal(err)
	}
	hello := packet.Connect{Version: packet.V5, ClientID: "d", SessionExpiry: 60}
	inside := b.connect(hello)
	inside.subscribe("t", 1)

	nc, err := net.Dial("tcp", socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if err := nc.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
		t.Fatal(err)
	}
	read := func(kind packet.Type) byte { // the first byte behind the fixed header
		t.Helper()
		p := make([]byte, 100)
		if n, err := nc.Read(p); err != nil || packet.Type(p[0]>>4) != kind {
			t.Fatalf("got % x, %v, want %v", p[:n], err, kind)
		}
		return p[2]
	}
	if _, err := nc.Write(hello.Append(nil, packet.V5)); err != nil {
		t.Fatal(err)
	}
	if present := read(packet.TypeConnack); present != 1 {
		t.Error("the socket has not got the session")
	}
	if d := want[*packet.Disconnect](inside); d.Code != packet.SessionTakenOver || !inside.Closed() {
		t.Errorf("got %v, closed %v", d.Code, inside.Closed())
	}

	inside = b.dial(nil)
	inside.send(&hello)
	if a := want[*packet.Connack](inside); !a.SessionPresent {
		t.Error("the client inside has not got the session back")
	}
	if code := packet.ReasonCode(read(packet.TypeDisconnect)); code != packet.SessionTakenOver {
		t.Errorf("got %v, want 0x8E", code)
	}
	if _, err := b.e.Publish(&engine.Message{Topic: "t", Payload: []byte("x"), QoS: 1}); err != nil {
		t.Fatal(err)
	}
	inside.expect("t", "x")
}

func TestKick(t *testing.T) {
	b := newBroker(t, nil)
	c := b.connect(packet.Connect{CleanStart: true, ClientID: "d"})
	if err := b.e.Kick("d"); err != nil {
		t.Fatal(err)
	}
	if c.Closed() {
		t.Error("closed before the reason was taken")
	}
	if d := want[*packet.Disconnect](c); d.Code != packet.AdministrativeAction || !c.Closed() {
		t.Errorf("got %v, closed %v", d.Code, c.Closed())
	}
	if b.l.Info().ShutdownCount[engine.ReasonKicked] != 1 {
		t.Errorf("counted as %v", b.l.Info().ShutdownCount)
	}
}

// A device sleeps for hours and its gateway says so: what comes meanwhile waits, and when it stays away its will is
// published.
func TestSleep(t *testing.T) {
	b := newBroker(t, nil)
	watch := b.connect(packet.Connect{CleanStart: true, ClientID: "watch"})
	watch.subscribe("will", 0)
	c := b.connect(packet.Connect{CleanStart: true, ClientID: "d", KeepAlive: 60, Will: &packet.Will{Topic: "will"}})
	c.subscribe("t", 1)
	if err := c.SetKeepAlive(12 * 3600); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	b.Pass(b.e, 17*time.Hour)
	if _, err := b.e.Publish(&engine.Message{Topic: "t", Payload: []byte("x"), QoS: 1}); err != nil {
		t.Fatal(err)
	}
	c.send(&packet.Pingreq{})
	c.send(ack(packet.TypePuback, c.expect("t", "x").PacketID))
	want[*packet.Pingresp](c) // behind all that has waited
	b.Pass(b.e, 17*time.Hour)
	watch.silent()
	b.Pass(b.e, 2*time.Hour)
	watch.expect("will", "")
	if d := want[*packet.Disconnect](c); d.Code != packet.KeepAliveTimeout {
		t.Errorf("got %v, want a keep alive timeout", d.Code)
	}
	t.Logf("36 hours took %v", time.Since(began))

	c = b.connect(packet.Connect{CleanStart: true, ClientID: "d", KeepAlive: 60})
	if err := c.SetKeepAlive(0); err != nil {
		t.Fatal(err)
	}
	b.Pass(b.e, time.Hour)
	if err := c.SetKeepAlive(10); err != nil {
		t.Fatal(err)
	}
	b.Pass(b.e, 14*time.Second)
	c.silent()
	b.Pass(b.e, 2*time.Second)
	want[*packet.Disconnect](c)
}

// Gateways with a goroutine for each direction: nothing is lost or stands still.
func TestGoroutines(t *testing.T) {
	b := newBroker(t, func(_ *engine.Options, z *engine.Zone) { z.MaxQueueLen = 0 })
	const pairs, n = 4, 2000
	payload := strings.Repeat("x", 200)
	var wg sync.WaitGroup
	for i := range pairs {
		more := make(chan struct{}, 1)
		to := b.dial(func() {
			select {
			case more <- struct{}{}:
			default:
			}
		})
		to.send(&packet.Connect{CleanStart: true, ClientID: fmt.Sprint("to", i)})
		to.send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: fmt.Sprint("t/", i), QoS: 1}}})
		from := b.connect(packet.Connect{CleanStart: true, ClientID: fmt.Sprint("from", i)})
		wg.Go(func() {
			for k := range n {
				if err := from.Send(pub(fmt.Sprint("t/", i), fmt.Sprint(k, payload), 1, 1)); err != nil {
					t.Error(err)
					return
				}
				for p := from.Next(); p != nil; p = from.Next() {
				}
			}
		})
		wg.Go(func() {
			for k := 0; k < n; {
				p := to.Next()
				if p == nil {
					select {
					case <-more:
					case <-time.After(testkit.Timeout):
						t.Errorf("pair %d stands still after %d messages", i, k)
						return
					}
					continue
				}
				if m, ok := p.(*packet.Publish); ok {
					if got, want := string(m.Payload), fmt.Sprint(k, payload); got != want {
						t.Errorf("pair %d: got %.20q, want %.20q", i, got, want)
						return
					}
					k++
					if err := to.Send(ack(packet.TypePuback, m.PacketID)); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	wg.Wait()
}

// A message from one client to another, as a gateway would see it.
func BenchmarkPublish(b *testing.B) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		b.Fatal(err)
	}
	l, err := e.AddListener(engine.ListenerOptions{Name: "sn", Protocol: "sn:udp"})
	if err != nil {
		b.Fatal(err)
	}
	var c [2]*inproc.Client
	for i := range c {
		if c[i], err = inproc.Dial(l, device, nil); err != nil {
			b.Fatal(err)
		}
		err = c[i].Send(&packet.Connect{CleanStart: true, ClientID: fmt.Sprint(i)},
			&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: fmt.Sprint("t/", i)}}})
		if err != nil || c[i].Next() == nil || c[i].Next() == nil {
			b.Fatal("not subscribed", err)
		}
	}
	p := pub("t/1", strings.Repeat("x", 64), 0, 0)
	b.ReportAllocs()
	for b.Loop() {
		if err := c[0].Send(p); err != nil || c[1].Next() == nil {
			b.Fatal("no message", err)
		}
	}
}

// The engine takes a message with more than 4,096 subscribers for a broadcast.
func TestSendRoutesBroadcastsBeforeItReturns(t *testing.T) {
	b := newBroker(t, nil)
	var last client
	for i := range 4200 {
		last = b.connect(packet.Connect{ClientID: fmt.Sprint(i), CleanStart: true})
		last.subscribe("all", 0)
	}
	will := &packet.Will{Topic: "all", Payload: []byte("will")}
	orderly := b.connect(packet.Connect{ClientID: "orderly", CleanStart: true, Will: will})
	for i := range 3 {
		orderly.send(pub("all", fmt.Sprint(i), 0, 0))
		last.expect("all", fmt.Sprint(i))
	}
	orderly.send(&packet.Disconnect{})
	orderly.Close()
	last.silent()
	b.connect(packet.Connect{ClientID: "lost", CleanStart: true, Will: will}).Close()
	last.expect("all", "will")

	gateway := b.connect(packet.Connect{ClientID: "gateway", CleanStart: true})
	gateway.OffloadBroadcasts()
	before := b.e.Metrics()[engine.PublishesPostponed]
	gateway.send(pub("all", "offloaded", 0, 0))
	if after := b.e.Metrics()[engine.PublishesPostponed]; before != 0 || after != 1 {
		t.Errorf("got %d postponed messages before the gateway's and %d after it, want 0 and 1", before, after)
	}
}

func TestHooksOfTakeoverAreInOrder(t *testing.T) {
	b := newBroker(t, nil)
	b.connect(packet.Connect{ClientID: "c"})
	var events []string
	b.e.AddHooks("test", engine.Hooks{
		ClientConnected:    func(engine.ClientInfo) { events = append(events, "connected") },
		ClientDisconnected: func(_ engine.ClientInfo, reason string) { events = append(events, reason) },
	})
	b.Pass(b.e, 2*time.Second)
	b.connect(packet.Connect{ClientID: "c"})
	if got, want := strings.Join(events, " "), engine.ReasonTakenOver+" connected"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
