package transport_test

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHealthChecksAreCountedButNotWarnedAbout(t *testing.T) {
	for name, o := range map[string]transport.Options{"loops": {Loops: 1}, "goroutines": {Goroutines: true}} {
		t.Run(name, func(t *testing.T) {
			log := &testkit.Log{}
			o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
			certFile, keyFile := testkit.SelfSigned(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
			l := open(t, newDriver(t, o), transport.ListenOptions{Address: "127.0.0.1:0", ProxyProtocol: true, TLS: &transport.TLS{CertFile: certFile, KeyFile: keyFile}})
			serveMirror(t, l)
			const header = "PROXY UNKNOWN\r\n"
			for i, c := range []struct {
				send     string
				warnings int
			}{{"", 0}, {header, 0}, {header + "not TLS", 1}, {"PROX", 2}} {
				conn := dial(t, l)
				_, err := io.WriteString(conn, c.send)
				testkit.Must(t, err)
				_ = conn.(*net.TCPConn).CloseWrite() // the listener may have closed first
				testkit.Eventually(t, "the refusal is logged", func() bool { return strings.Count(log.String(), "connection refused") == i+1 })
				if got := strings.Count(log.String(), "level=WARN"); got != c.warnings {
					t.Fatalf("after %q: got %d warnings, want %d:\n%s", c.send, got, c.warnings, log)
				}
			}
			if got := strings.Count(log.String(), loglimit.Key+"=0"); got != 2 {
				t.Errorf("got %d warnings that count the suppressed lines, want 2:\n%s", got, log)
			}
			if got := l.Refused(); got.Proxy != 2 || got.Handshake != 2 {
				t.Errorf("got %+v, want two refusals of each kind", got)
			}
		})
	}
}
