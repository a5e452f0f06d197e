package transport

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// serverConfig has a certificate that nobody signed but itself.
func serverConfig(tb testing.TB) *tls.Config {
	tb.Helper()
	return &tls.Config{Certificates: testkit.SelfSigned(tb, x509.Certificate{}).TLS()}
}

// shakingClient is the other side of a handshake, in steps too.
func shakingClient() *handshake {
	h := newHandshake(&tls.Config{}, 0)
	h.tls.Conn = tls.Client(h.wire, &tls.Config{InsecureSkipVerify: true}) // whose certificate it is does not matter here
	return h
}

// BenchmarkHandshake is the server's part of a TLS handshake, in memory.
func BenchmarkHandshake(b *testing.B) {
	cfg := serverConfig(b)
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		client := shakingClient()
		client.step()
		b.StartTimer()
		server := newHandshake(cfg, 0)
		server.wire.lend(client.wire.take())
		server.step()
		b.StopTimer()
		client.wire.lend(server.wire.take())
		client.step()
		b.StartTimer()
		server.wire.lend(client.wire.take())
		if more := server.step(); more || server.err != nil {
			b.Fatalf("not done, or %v", server.err)
		}
	}
}

// TestRetry: a client that has to choose another group sends a second ClientHello, which
// is as much to compute as a first one, and is not done on the loop.
func TestRetry(t *testing.T) {
	cfg := serverConfig(t)
	cfg.CurvePreferences = []tls.CurveID{tls.CurveP521}
	client, server := shakingClient(), newHandshake(cfg, 0)
	var light []bool
	for more := true; more; {
		client.step()
		p := client.wire.take()
		_, encrypted := records(p)
		light = append(light, encrypted)
		server.wire.lend(p)
		more = server.step()
		client.wire.lend(server.wire.take())
	}
	if want := []bool{false, false, true}; server.err != nil || !slices.Equal(light, want) {
		t.Errorf("steps on the loop: %v, want %v; %v", light, want, server.err)
	}
}

// TestRecords: what a handshake waits for, and what it does not leave the loop for.
func TestRecords(t *testing.T) {
	hello := "\x16\x03\x01\x00\x03\x01\x02\x03"
	change := "\x14\x03\x03\x00\x01\x01"
	finished := "\x17\x03\x03\x00\x01\x00"
	for _, c := range []struct {
		name, p   string
		whole     int
		encrypted bool
	}{
		{"nothing", "", 0, true},
		{"half a header", hello[:4], 0, true},
		{"half a ClientHello", hello[:7], 0, true},
		{"a ClientHello", hello, 8, false},
		{"one with more behind it", hello + hello[:7], 8, false},
		{"too long to be one", "\x16\x03\x01\xff\xff", 5, false},
		{"no TLS", "\x10", 1, false},
		{"no TLS behind it", hello + "\x10\x0c", 10, false},
		{"change of cipher", change, 6, true},
		{"Finished of TLS 1.3", change + finished, 12, true},
		{"and the half of a message", change + finished + finished[:5], 12, true},
		{"second ClientHello", change + hello, 14, false},
		{"half of one", change + hello[:7], 6, true},
	} {
		if whole, encrypted := records([]byte(c.p)); whole != c.whole || encrypted != c.encrypted {
			t.Errorf("%s: got %d, %v; want %d, %v", c.name, whole, encrypted, c.whole, c.encrypted)
		}
	}
}
