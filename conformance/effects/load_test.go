//go:build integration

package effects

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBadPackets throws malformed and oversized packets of every type at the program, before and after CONNECT, in every
// version, and octets by chance. Each closes its own connection, and nothing else happens.
func TestBadPackets(t *testing.T) {
	p := launch(t, 0, nil)
	mqtt := p.address["mqtt:tcp external"]
	b := p.watch()
	memory := p.grownAtMost(96 << 20)
	closes := func(t *testing.T, d *device) {
		t.Helper()
		for {
			m, err := d.TryRead(testkit.Timeout)
			switch {
			case errors.Is(err, os.ErrDeadlineExceeded):
				t.Errorf("still connected")
				return
			case err != nil:
				return
			case m.Type != wire.TypeConnack && m.Type != wire.TypeDisconnect:
				t.Errorf("got %s", m)
			}
		}
	}
	bad := map[string][]byte{
		"length of five octets": {0x30, 0xff, 0xff, 0xff, 0xff, 0x01},
		"QoS 3":                 wire.Frame(wire.TypePublish, 6, wire.Str("a"), wire.U16(1)),
		"identifier 0":          wire.Frame(wire.TypePublish, 2, wire.Str("a"), wire.U16(0)),
		"topic with wildcard":   wire.Frame(wire.TypePublish, 0, wire.Str("a/+")),
		"topic with NUL":        wire.Frame(wire.TypePublish, 0, wire.Str("a\x00b")),
		"topic no UTF-8":        wire.Frame(wire.TypePublish, 0, wire.Str("a\xff")),
		"topic too long":        {0x30, 3, 0xff, 0xff, 'a'},
		"no filter":             wire.Frame(wire.TypeSubscribe, 2, wire.U16(1)),
		"subscribe flags":       wire.Frame(wire.TypeSubscribe, 0, wire.U16(1), wire.Str("a"), []byte{0}),
		"QoS 3 in a filter":     wire.Frame(wire.TypeSubscribe, 2, wire.U16(1), wire.Str("a"), []byte{3}),
		"no filter to leave":    wire.Frame(wire.TypeUnsubscribe, 2, wire.U16(1)),
		"pubrel flags":          wire.Frame(wire.TypePubrel, 0, wire.U16(1)),
		"short puback":          wire.Frame(wire.TypePuback, 0, []byte{0}),
		"ping with a body":      wire.Frame(wire.TypePingreq, 0, []byte{0}),
		"second connect":        hello{id: "x"}.session(wire.V311).Bytes(),
		"type 0":                {0, 0},
	}
	for _, typ := range []byte{wire.TypeConnect, wire.TypeConnack, wire.TypePublish, wire.TypePuback, wire.TypePubrec, wire.TypePubrel, wire.TypePubcomp, wire.TypeSubscribe, wire.TypeSuback, wire.TypeUnsubscribe, wire.TypeUnsuback, wire.TypeDisconnect, wire.TypeAuth} {
		flags := map[byte]byte{wire.TypePubrel: 2, wire.TypeSubscribe: 2, wire.TypeUnsubscribe: 2}[typ]
		bad[wire.TypeNames[typ]+" of 256 MB"] = []byte{typ<<4 | flags, 0xff, 0xff, 0xff, 0x7f}
		bad[wire.TypeNames[typ]+" of junk"] = wire.Frame(typ, flags, []byte{0xff, 0xff, 0xff})
	}
	for name, octets := range bad {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			for _, v := range []byte{3, 4, 5} {
				if v == 3 && strings.HasSuffix(name, " flags") { // they mean nothing there
					continue
				}
				if typ := octets[0] >> 4; v == 4 && typ == wire.TypeDisconnect && len(octets) < 8 { // either way the connection ends
					continue
				}
				d := dial(t, mqtt, v)
				if d.hello(hello{id: unique("bad")}) != 0 {
					t.Fatal("not let in")
				}
				d.Write(octets)
				closes(t, d)
			}
			if octets[0]>>4 != wire.TypeConnect || octets[1] == 0xff || len(octets) == 5 { // a good CONNECT is in the table too
				d := dial(t, mqtt, 4)
				d.Write(octets)
				closes(t, d)
			}
		})
	}
	t.Run("chance", func(t *testing.T) {
		state := uint64(88172645463325252)
		for range 300 {
			junk := make([]byte, 64)
			for i := range junk {
				state ^= state << 13
				state ^= state >> 7
				state ^= state << 17
				junk[i] = byte(state)
			}
			d := dial(t, mqtt, 4)
			d.Write(junk)
			d.Drop()
			d = dial(t, mqtt, 5)
			if d.hello(hello{id: unique("junk")}) != 0 {
				t.Fatal("not let in")
			}
			d.Write(junk)
			d.Drop()
		}
	})
	t.Run("one large packet after the other", func(t *testing.T) { // each near the largest that is taken, never finished
		var held []*device
		for range 100 {
			d := dial(t, mqtt, 4)
			if d.hello(hello{id: unique("large")}) != 0 {
				t.Fatal("not let in")
			}
			held = append(held, d)
			d.Write(append([]byte{0x30, 0xff, 0xff, 0x3e}, make([]byte, 64<<10)...)) // it says 1 MB less 16 kB
		}
		for _, d := range held { // it waits for the rest
			if _, err := d.TryRead(10 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %v, want the connection to wait", err)
			}
		}
	})
	memory()
	b.undisturbed(t)
	p.manage()
	testkit.Eventually(t, "only the bystander is left, who has gone", func() bool { return p.connections() <= 2+100 })
}

// TestHalfOpen opens connections that never become clients: silent, with half a CONNECT, with half a request on the
// WebSocket and TLS ports. They are closed when their time is over.
func TestHalfOpen(t *testing.T) {
	p := launch(t, 0, map[string]string{"zone.external.idle_timeout": "1s", "listener.ssl.external": "127.0.0.1:0",
		"listener.ssl.external.handshake_timeout": "1s", "listener.ws.external": "127.0.0.1:0"})
	b := p.watch()
	memory := p.grownAtMost(64 << 20)
	var open []net.Conn
	for i := range 600 {
		listener := []string{"mqtt:tcp external", "mqtt:ssl external", "mqtt:ws external"}[i%3]
		nc, err := net.DialTimeout("tcp", p.address[listener], testkit.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		switch i % 6 {
		case 0:
			half := hello{id: "half"}.session(wire.V311).Bytes()
			_, err = nc.Write(half[:len(half)/2])
		case 1:
			_, err = nc.Write([]byte{22, 3, 1}) // the beginning of a handshake
		case 2:
			_, err = io.WriteString(nc, "GET /mqtt HTTP/1.1\r\nHost:")
		}
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, nc)
	}
	p.manage()
	deadline := time.Now().Add(testkit.Timeout)
	for i, nc := range open {
		nc.SetReadDeadline(deadline)
		if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("connection %d is still open", i)
		}
	}
	memory()
	b.undisturbed(t)
}

// TestConnectStorm opens more connections than there are descriptors. MQTT connections are refused before the limit; the
// API, metadata and the clients that are there do not notice.
func TestConnectStorm(t *testing.T) {
	p := launch(t, 600, nil)
	b := p.watch()
	memory := p.grownAtMost(128 << 20)
	mqtt := p.address["mqtt:tcp external"]
	var mu sync.Mutex
	var in []*device
	refused := 0
	var wg sync.WaitGroup
	for worker := range 8 {
		wg.Go(func() {
			for i := range 150 {
				nc, err := net.DialTimeout("tcp", mqtt, testkit.Timeout)
				if err != nil {
					mu.Lock()
					refused++
					mu.Unlock()
					continue
				}
				d := newDevice(t, nc, 4)
				d.Start(hello{id: fmt.Sprintf("storm-%d-%d", worker, i)}.session(d.V))
				ack, err := d.TryRead(testkit.Timeout)
				mu.Lock()
				if err == nil && ack.Type == wire.TypeConnack && ack.Code == 0 {
					in = append(in, d)
				} else {
					refused++
					nc.Close()
				}
				mu.Unlock()
				if i%30 == 0 {
					p.manage()
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d connected, %d refused, of 1200", len(in), refused)
	if len(in) < 200 || len(in) > 600 || refused == 0 {
		t.Errorf("%d connected and %d refused with 600 descriptors", len(in), refused)
	}
	p.manage()
	for _, d := range in { // all that were let in are served
		d.Ping()
	}
	for _, d := range in {
		d.Net.Close()
	}
	testkit.Eventually(t, "the storm is over", func() bool { return p.connections() == 2 })
	d := dial(t, mqtt, 4)
	if code := d.hello(hello{id: "after"}); code != 0 {
		t.Errorf("after the storm: got code %d, want 0", code)
	}
	d.bye()
	p.manage()
	memory()
	b.undisturbed(t)
}
