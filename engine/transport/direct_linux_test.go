package transport

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// signals is an Endpoint that reports the calls of its driver.
type signals struct {
	Endpoint
	input    []byte
	writable chan struct{}
	closed   chan error
}

func (s *signals) Feed(_ *engine.Batch, p []byte) engine.Next {
	s.input = append(s.input, p...)
	return engine.ReadOn
}

func (s *signals) Writable(*engine.Batch) {
	select {
	case s.writable <- struct{}{}:
	default:
	}
}

func (s *signals) Closed(_ *engine.Batch, err error) { s.closed <- err }

// Bytes stay in order while writes alternate between the caller and the writer goroutine, and the socket is often full.
func TestDirectConnEchoes(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	testkit.Must(t, err)
	far, err := ln.Accept()
	testkit.Must(t, err)
	testkit.Must(t, near.(*net.TCPConn).SetWriteBuffer(64<<10))
	want := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // never fails
	go func() {
		defer far.Close()
		_, _ = io.CopyN(far, far, int64(len(want))) // the comparison below shows an error
	}()

	e, err := engine.New(engine.Options{})
	testkit.Must(t, err)
	d, err := New(e, Options{Goroutines: true})
	testkit.Must(t, err)
	defer d.Close(t.Context())
	end := &signals{writable: make(chan struct{}, 1), closed: make(chan error, 1)}
	var out *stream
	testkit.Must(t, d.Carry(rawsocket.Wrap(near), nil, engine.ConnInfo{}, func(_ engine.ConnInfo, t engine.Transport) (Endpoint, error) {
		out = t.(*stream)
		return end, nil
	}))
	if _, direct := out.nc.(rawsocket.ImmediateWriter); !direct {
		t.Fatalf("the stream uses a %T", out.nc)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for rest := want; len(rest) > 0; {
		size := min(len(rest), 1+r.IntN(1<<r.IntN(21)))
		cut := r.IntN(size)
		n, err := out.Write([][]byte{rest[:cut], rest[cut:size]})
		testkit.Must(t, err)
		if rest = rest[n:]; n < size {
			<-end.writable
		}
	}
	if err := <-end.closed; err != nil || !bytes.Equal(end.input, want) {
		t.Errorf("closed with %v after %d of %d bytes, or they differ", err, len(end.input), len(want))
	}
}
