package adopt

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Real brokers are tried in conformance/features.

// shelf stands for the session here.
type fakeSession struct {
	filters  []string
	messages int
}

func (s *fakeSession) Begin(context.Context) ([]string, error) { return s.filters, nil }
func (s *fakeSession) Finish(context.Context) error            { return nil }
func (s *fakeSession) Release(uint16)                          {}
func (s *fakeSession) Add(_ context.Context, list []*packet.Publish) error {
	time.Sleep(5 * time.Millisecond) // the disk
	s.messages += len(list)
	return nil
}

// oldBroker has one session, which hears of acknowledgements only after lag, and gets a message every so often.
type oldBroker struct {
	backlog, window int
	lag, every      time.Duration
}

func (o oldBroker) serve(conn net.Conn) {
	var mu sync.Mutex
	c, out, subscribed := testclient.New(conn, packet.V311), make(chan packet.Packet, 1000), true
	change := func(f func()) {
		mu.Lock()
		defer mu.Unlock()
		for f(); o.backlog > 0 && o.window > 0; o.backlog, o.window = o.backlog-1, o.window-1 {
			out <- &packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 1}
		}
	}
	later := func(f func()) {
		if o.lag == 0 {
			change(f)
		} else {
			time.AfterFunc(o.lag, func() { change(f) })
		}
	}
	done := make(chan struct{})
	defer close(done)
	go func() {
		for news := time.Tick(o.every); ; {
			select {
			case p := <-out:
				_ = c.Send(p) // the reader sees the end
			case <-news:
				change(func() {
					if subscribed {
						o.backlog++
					}
				})
			case <-done:
				return
			}
		}
	}()
	later(func() {})
	for p, err := c.Next(0); err == nil; p, err = c.Next(0) {
		if u, ok := p.(*packet.Unsubscribe); ok {
			later(func() { subscribed = subscribed && u.Filters[0] != "t" })
			out <- &packet.Unsuback{PacketID: 1}
		} else {
			later(func() { o.window++ })
		}
	}
}

func TestEndOfAQueue(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		old     oldBroker
		filters []string
		want    error
	}{
		"empty":                    {old: oldBroker{window: 20}},
		"long":                     {old: oldBroker{backlog: 30000, window: 20}},
		"one at a time":            {old: oldBroker{backlog: 100, window: 1}},
		"answers overtake":         {old: oldBroker{backlog: 1000, window: 32, lag: 100 * ms}},
		"the same, whole windows":  {old: oldBroker{backlog: 64, window: 32, lag: 100 * ms}},
		"the same, long":           {old: oldBroker{backlog: 10000, window: 32, lag: 100 * ms}, filters: []string{"t"}},
		"a trickle":                {old: oldBroker{window: 20, every: 100 * ms}},
		"a stream":                 {old: oldBroker{backlog: 100, window: 20, every: ms}, filters: []string{"t"}},
		"a stream that is unknown": {old: oldBroker{backlog: 100, window: 20, every: ms}, want: errEndless},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			go c.old.serve(far)
			to := &fakeSession{filters: c.filters}
			if err := over(near, near, to).run(t.Context()); err != c.want || to.messages < c.old.backlog {
				t.Errorf("%s: got %d messages, %v; want %d, %v", name, to.messages, err, c.old.backlog, c.want)
			}
		})
	}
}

// scriptedConn is a connection that reads from another source.
type scriptedConn struct {
	net.Conn
	in io.Reader
}

func (c scriptedConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func over(conn net.Conn, in io.Reader, to session) *transfer {
	c := (&source{timeout: 5 * time.Second, maxQueue: 16 << 20}).newClient(scriptedConn{conn, in}, packet.V311)
	return &transfer{client: c, local: to, quiet: 200 * time.Millisecond, unreleased: map[uint16]bool{}}
}

// FuzzOldBroker: whatever it sends, the taking ends.
func FuzzOldBroker(f *testing.F) {
	f.Add([]byte("\x3c\x06\x00\x01t\x00\x01x\xb0\x02\x00\x01\x62\x02\x00\x01\xb0\x02\x00\x01"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		testkit.Bubble(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			go io.Copy(io.Discard, far)
			if q := over(near, bytes.NewReader(stream), new(fakeSession)); q.run(t.Context()) == nil && q.batch != nil {
				t.Error("it is finished with messages that are not stored")
			}
		})
	})
}

func TestAddresses(t *testing.T) {
	for text, want := range map[string]string{
		"old": "old:1883 false", "MQTT://Old:1/": "old:1 false", "mqtts://[::1]": "[::1]:8883 true",
		"mqtt://u:p@old": " false", "http://old": " false", "mqtt://": " false",
	} {
		if address, secure, err := parseAddress(text); fmt.Sprint(address, " ", secure) != want || (err == nil) != (address != "") {
			t.Errorf("%s: got %q, %v, %v", text, address, secure, err)
		}
	}
}

// TestFallbackTo311 covers brokers without MQTT 5 that misread the CONNECT and refuse the credentials.
func TestFallbackTo311(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var hello packet.Connect
			var ack packet.Connack
			if mqttclient.ReadExact(conn, 0, 1000, &hello) != nil || hello.Version == packet.V5 {
				ack.Code = packet.BadUserNameOrPassword
			}
			_, _ = conn.Write(ack.Append(nil, packet.V311)) // the client reports a failure
			_ = mqttclient.ReadExact(conn, packet.V311, 1000, new(packet.Disconnect))
			conn.Close()
		}
	}()
	s := &source{address: l.Addr().String(), timeout: testkit.Timeout, maxQueue: 1000}
	testkit.Must(t, s.adopt(t.Context(), &engine.Handover{Hello: packet.Connect{Version: packet.V5, ClientID: "device"}}))
}

func TestQueueSizeLimit(t *testing.T) {
	message := (&packet.Publish{Topic: []byte("t"), Payload: make([]byte, 97)}).Append(nil, packet.V311) // a body of 100 bytes
	const cost = 100 + messageOverhead
	for limit, want := range map[int]int{99: 0, 3*cost - 1: 2, 3 * cost: 3} {
		conn, _ := net.Pipe()
		s := &source{timeout: testkit.Timeout, maxQueue: limit}
		c, got := s.newClient(scriptedConn{conn, bytes.NewReader(bytes.Repeat(message, 5))}, packet.V311), 0
		_, err := c.next()
		for ; err == nil; _, err = c.next() {
			got++
		}
		conn.Close()
		if err != errQueueTooLarge || got != want {
			t.Errorf("limit %d: got %d messages and %v, want %d", limit, got, err, want)
		}
	}
}
