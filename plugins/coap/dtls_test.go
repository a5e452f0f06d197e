package coap

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pion/dtls/v3"
	"github.com/pion/dtls/v3/pkg/protocol/handshake"
	"github.com/pion/transport/v5/deadline"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// radio is the network of a DTLS client. It delays the client's datagrams, and labels its hello as Mbed TLS 2 does.
type radio struct {
	net.PacketConn
	peer     *plugintest.Peer
	delay    time.Duration
	in       chan []byte
	deadline *deadline.Deadline
}

func (r *radio) WriteTo(b []byte, _ net.Addr) (int, error) {
	datagram := bytes.Clone(b)
	if b[0] == 22 && b[4] == 0 && b[13] == 1 {
		datagram[2] = 0
	}
	time.AfterFunc(r.delay, func() { r.peer.Send(datagram) })
	return len(b), nil
}

func (r *radio) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case datagram := <-r.in:
		return copy(b, datagram), r.LocalAddr(), nil
	case <-r.deadline.Done():
		return 0, nil, os.ErrDeadlineExceeded
	}
}

func (r *radio) SetReadDeadline(t time.Time) error {
	r.deadline.Set(t)
	return nil
}

func (r *radio) SetWriteDeadline(time.Time) error { return nil }
func (r *radio) LocalAddr() net.Addr              { return &net.UDPAddr{} }
func (r *radio) Close() error                     { return r.SetReadDeadline(time.Now()) }

// lastSession is the session store of a client.
type lastSession struct{ dtls.Session }

func (s *lastSession) Get([]byte) (dtls.Session, error) { return s.Session, nil }
func (s *lastSession) Del([]byte) error                 { return nil }

func (s *lastSession) Set(_ []byte, session dtls.Session) error {
	s.Session = session
	return nil
}

// secureRequest makes a handshake as the identity "one" and sends a request. It returns the ID of the DTLS session.
func (w *world) secureRequest(address string, delay time.Duration, store *lastSession) (id []byte, err error) {
	r := &radio{peer: w.Peer("coap:dtls", address), delay: delay, in: make(chan []byte, 100), deadline: deadline.New()}
	c, err := dtls.ClientWithOptions(r, r.LocalAddr(), dtls.WithCipherSuites(dtls.TLS_PSK_WITH_AES_128_CCM_8), dtls.WithSessionStore(store),
		dtls.WithPSK(func([]byte) ([]byte, error) { return []byte("secret"), nil }), dtls.WithPSKIdentityHint([]byte("one")))
	testkit.Must(w.t, err)
	defer c.Close()
	done := make(chan error, 1)
	go func() {
		_, err := c.Write(w.d.Request(codes.GET, "mqtt?c=d", "").Encode())
		if err == nil {
			_, err = c.Read(make([]byte, 100))
		}
		done <- err
	}()
	for range 120 {
		for b := r.peer.Next(); b != nil; b = r.peer.Next() {
			r.in <- b
		}
		select {
		case err := <-done:
			state, _ := c.ConnectionState()
			return state.SessionID, err
		case <-time.After(time.Second):
		}
	}
	return nil, os.ErrDeadlineExceeded
}

func TestDTLSOnASlowNetwork(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "psk.txt")
	testkit.Must(t, os.WriteFile(keys, []byte("one:secret"), 0o600))
	run(t, func(w *world, _ *coaptest.Device) {
		var store lastSession
		first, err := w.secureRequest("192.0.2.5:1", 9*time.Second, &store)
		testkit.Must(w.t, err)
		second, err := w.secureRequest("192.0.2.6:1", 0, &store)
		testkit.Must(w.t, err)
		w.equal("resumed", len(first) > 0 && bytes.Equal(first, second), true)
		info, _ := w.Engine.Client("d")
		w.equal("client", info.Peer.String()+" "+info.PeerCert.CommonName, "192.0.2.6:1 one")

		testkit.Must(w.t, os.WriteFile(keys, []byte("other:secret"), 0o600))
		_, err = w.secureRequest("192.0.2.7:1", 0, &store)
		w.equal("rejected after its key was removed", err != nil, true)
		time.Sleep(time.Second)
	}, "coap.dtls.psk_file="+keys)
}

// Minimal PSK devices send a ClientHello without an extensions block, which a server must accept (RFC 5246, 7.4.1.2).
func TestDTLSAcceptsHelloWithoutExtensions(t *testing.T) {
	keys := testkit.WriteFile(t, filepath.Join(t.TempDir(), "psk.txt"), []byte("one:secret"))
	run(t, func(w *world, _ *coaptest.Device) {
		device := w.Peer("coap:dtls", "192.0.2.5:1")
		exchange := func(sequence byte, cookie []byte, want handshake.Type) []byte {
			w.t.Helper()
			body := slices.Concat(
				[]byte{0xfe, 0xfd}, make([]byte, 32), // version and random
				[]byte{0, byte(len(cookie))}, cookie, // no session ID
				[]byte{0, 2, 0xc0, 0xa8, 1, 0}, // TLS_PSK_WITH_AES_128_CCM_8, no compression
			)
			size := byte(len(body))
			device.Send(slices.Concat(
				[]byte{22, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, sequence, 0, 12 + size}, // record header
				[]byte{1, 0, 0, size, 0, sequence, 0, 0, 0, 0, 0, size},             // handshake header
				body,
			))
			b := device.Next()
			if len(b) < 28 || b[0] != 22 || handshake.Type(b[13]) != want {
				w.t.Fatalf("got %x, want a %v", b, want)
			}
			return b[25:]
		}
		request := exchange(0, nil, handshake.TypeHelloVerifyRequest)
		exchange(1, request[3:], handshake.TypeServerHello) // the cookie follows the version and its own length
	}, "coap.dtls.psk_file="+keys)
}

// A slow device finishes its handshake although more newcomers than the limit arrive before it has returned its cookie.
func TestDTLSStormFinishesBegunHandshakes(t *testing.T) {
	keys := testkit.WriteFile(t, filepath.Join(t.TempDir(), "psk.txt"), []byte("one:secret"))
	run(t, func(w *world, _ *coaptest.Device) {
		hello := make([]byte, 100) // the start of a ClientHello, from a peer that never continues
		copy(hello, []byte{22, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 87, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 75})
		for i := range 600 {
			newcomer := w.Peer("coap:dtls", fmt.Sprint("192.0.2.9:", 1000+i))
			time.AfterFunc(2100*time.Millisecond+time.Duration(i)*time.Microsecond, func() { newcomer.Send(hello) })
		}
		for i, delay := range []time.Duration{1500 * time.Millisecond, 0} { // the second device finds all slots taken
			_, err := w.secureRequest(fmt.Sprint("192.0.2.5:", 1+i), delay, new(lastSession))
			testkit.Must(w.t, err)
		}
		time.Sleep(2 * time.Second) // in the bubble, so that the delayed datagrams arrive
	}, "coap.dtls.psk_file="+keys)
}
