package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// recordsOf returns random data, and its encryption by client in records of many sizes. The client's wire is in memory.
func recordsOf(t *testing.T, rng *rand.Rand, client *tls.Conn, w *wire) (plain, encrypted []byte) {
	for range 12 {
		p := make([]byte, 1+rng.IntN([]int{10, 2000, 3 * maxRecordSize}[rng.IntN(3)]))
		for i := range p {
			p[i] = byte(rng.Uint32())
		}
		_, err := client.Write(p)
		testkit.Must(t, err)
		plain = append(plain, p...)
	}
	return plain, bytes.Clone(w.take())
}

// cutPiece removes a piece of random size from the start of p.
func cutPiece(rng *rand.Rand, p *[]byte) []byte {
	piece := (*p)[:min(len(*p), 1+rng.IntN([]int{6, 1500, 30_000}[rng.IntN(3)]))]
	*p = (*p)[len(piece):]
	return piece
}

// connectInMemory returns both sides of a TLS connection after its handshake.
func connectInMemory(t *testing.T) (client, server *handshake) {
	client, server = shakingClient(), newHandshake(serverConfig(t), 0)
	for more := true; more; client.wire.lend(server.wire.take()) {
		client.step()
		server.wire.lend(client.wire.take())
		more = server.step()
	}
	testkit.Must(t, server.err)
	return client, server
}

// The shared buffer is overwritten after each turn. Short reads leave plaintext behind, and a turn may end before its input does.
func TestTLSConnectionsShareRecordBuffer(t *testing.T) {
	type peer struct {
		*tlsConn
		sent, encrypted, received []byte
	}
	rng, shared := rand.New(rand.NewPCG(1, 2)), make([]byte, recordBufferSize)
	var peers []*peer
	for range 8 {
		client, server := connectInMemory(t)
		p := &peer{tlsConn: server.tls}
		p.sent, p.encrypted = recordsOf(t, rng, client.tls.Conn, client.wire)
		peers = append(peers, p)
	}
	for len(peers) > 0 {
		i := rng.IntN(len(peers))
		p := peers[i]
		p.wire.lend(cutPiece(rng, &p.encrypted))
		isBorrowed, isPaused := p.borrowBuffer(shared), false
		for plain := make([]byte, 1+rng.IntN(2*maxRecordSize)); !isPaused; isPaused = rng.IntN(4) == 0 {
			n, err := p.Read(plain)
			if p.received = append(p.received, plain[:n]...); err == errAgain {
				break
			}
			testkit.Must(t, err)
		}
		p.releaseBuffers(isBorrowed || isPaused)
		p.wire.keep()
		clear(shared)
		if !bytes.HasPrefix(p.sent, p.received) {
			t.Fatalf("got %d bytes that differ from those that were sent", len(p.received))
		}
		if len(p.received) == len(p.sent) {
			if records, plaintext := p.buffers(); records == nil || !hasHandField || records.Cap() > 0 || plaintext.Size() > 0 {
				t.Fatal("an idle connection has a buffer, or crypto/tls has changed its fields")
			}
			peers = slices.Delete(peers, i, i+1)
		}
	}
}

func TestPausedTLSClientKeepsNoRecordBuffer(t *testing.T) {
	client, server := connectInMemory(t)
	sent := bytes.Repeat([]byte("0123456789abcdef"), 20*maxRecordSize/16) // the first records of a connection are small
	_, err := client.tls.Write(sent)
	testkit.Must(t, err)
	c, encrypted, shared := server.tls, client.wire.take(), make([]byte, recordBufferSize)
	var received []byte
	for plain := make([]byte, maxRecordSize); len(encrypted) > 0; {
		n := min(c.readLimit(1000), len(encrypted))
		c.wire.lend(encrypted[:n])
		encrypted = encrypted[n:]
		c.borrowBuffer(shared)
		n, _ = c.Read(plain)
		received = append(received, plain[:n]...)
		c.releaseBuffers(true)
		if records, _ := c.buffers(); records == nil || records.Cap() > 4<<10 || len(c.wire.in) > 0 {
			t.Fatalf("after %d bytes: got the buffer %.20v and %d further bytes", len(received), records, len(c.wire.in))
		}
	}
	if !bytes.Equal(received, sent) {
		t.Errorf("got %d bytes that differ from the %d that were sent", len(received), len(sent))
	}
}

// collector is an endpoint that keeps its input, and pauses reading after every third piece.
type collector struct {
	s *sock

	mu     sync.Mutex
	pieces int
	input  []byte
}

func (c *collector) Feed(_ *engine.Batch, p []byte) engine.Next {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.input = append(c.input, p...)
	if c.pieces++; len(p) == 0 || c.pieces%3 != 0 {
		return engine.ReadOn
	}
	c.s.Resume()
	return engine.Hold
}

func (c *collector) Writable(*engine.Batch)      {}
func (c *collector) Closed(*engine.Batch, error) {}

func (c *collector) received() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.input
}

// Each piece is read before the next client sends one, so the loops alternate between incomplete records.
func TestPiecesOfRecordsStayApart(t *testing.T) {
	e, err := engine.New(engine.Options{Node: "n@h"})
	testkit.Must(t, err)
	d, err := New(e, Options{Loops: 2})
	testkit.Must(t, err)
	defer d.Close(context.Background())
	certFile, keyFile := testkit.SelfSigned(t, testkit.LeafTemplate("broker")).Write(t, t.TempDir())
	l, err := d.Open(ListenOptions{Address: "127.0.0.1:0", TLS: &TLS{CertFile: certFile, KeyFile: keyFile}})
	testkit.Must(t, err)
	accepted := make(chan *collector, 1)
	testkit.Must(t, l.ServeFunc(func(_ engine.ConnInfo, c engine.Transport) (Endpoint, error) {
		endpoint := &collector{s: c.(*sock)}
		accepted <- endpoint
		return endpoint, nil
	}))

	type peer struct {
		net.Conn
		*collector
		sent, encrypted []byte
	}
	rng, peers := rand.New(rand.NewPCG(3, 4)), make([]peer, 8)
	for i := range peers {
		p := &peers[i]
		p.Conn, err = net.Dial("tcp", l.Addr().String())
		testkit.Must(t, err)
		defer p.Close()
		w := &wire{Conn: p.Conn}
		client := tls.Client(w, &tls.Config{InsecureSkipVerify: true, MaxVersion: uint16(tls.VersionTLS12 + i/2%2), DynamicRecordSizingDisabled: true})
		testkit.Must(t, client.Handshake())
		p.collector, w.Conn = <-accepted, nil
		p.sent, p.encrypted = recordsOf(t, rng, client, w)
	}
	for slices.ContainsFunc(peers, func(p peer) bool { return len(p.encrypted) > 0 }) {
		for i := range peers {
			p := &peers[i]
			before, piece := p.s.reads.Load()/2, cutPiece(rng, &p.encrypted)
			_, err := p.Write(piece)
			testkit.Must(t, err)
			testkit.Eventually(t, "the loop reads the piece", func() bool { return p.s.reads.Load()/2 >= before+uint32(len(piece)) })
		}
	}
	for i, p := range peers {
		testkit.Eventually(t, fmt.Sprint("all data of client ", i, " arrives"), func() bool { return len(p.received()) >= len(p.sent) })
		if !bytes.Equal(p.received(), p.sent) {
			t.Errorf("client %d: got other data than it has sent", i)
		}
		size := make(chan int)
		p.s.loop.do(func() {
			records, _ := p.s.layer.tls.buffers()
			size <- records.Cap() + cap(p.s.layer.wire.in)
		})
		if got := <-size; got > 0 {
			t.Errorf("client %d is idle with buffers of %d bytes", i, got)
		}
	}
}
