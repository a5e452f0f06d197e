package transport_test

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// slowDevice calls think when the server's first flight has arrived, before it answers.
type slowDevice struct {
	net.Conn
	think func()
}

func (d *slowDevice) Read(p []byte) (int, error) {
	n, err := d.Conn.Read(p)
	if d.think != nil {
		d.think()
		d.think = nil
	}
	return n, err
}

// Handshakes that have begun finish although ten times the limit arrive meanwhile, and the other devices get in by retrying.
func TestStormFinishesBegunHandshakes(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const limit = 10
	k := newKeys(t)
	for name, goroutines := range map[string]bool{"loops": false, "goroutines": true} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, transport.Options{MaxHandshakes: limit, Goroutines: goroutines})
			l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", HandshakeTimeout: time.Hour,
				TLS: &transport.TLS{CertFile: k.cert, KeyFile: k.key, MaxVersion: tls.VersionTLS12}})
			serveMirror(t, l)
			handshake := func(think func()) error {
				nc, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					return err
				}
				defer nc.Close()
				return tls.Client(&slowDevice{nc, think}, k.client).HandshakeContext(t.Context())
			}
			var begun, devices sync.WaitGroup
			defer devices.Wait()
			answer := make(chan struct{})
			defer close(answer)
			for range limit / 2 {
				begun.Add(1)
				devices.Go(func() {
					err := handshake(func() {
						begun.Done()
						<-answer
					})
					if err != nil {
						t.Error("a handshake that had begun was not finished:", err)
					}
				})
			}
			begun.Wait()
			for range 10 * limit {
				devices.Go(func() {
					if err := testkit.Poll(t.Context(), testkit.Timeout, func() error { return handshake(func() { <-answer }) }); err != nil {
						t.Error("a device never got in:", err)
					}
				})
			}
			testkit.Eventually(t, "the excess is turned away", func() bool { return l.Refused().Handshake >= 8*limit })
		})
	}
}
