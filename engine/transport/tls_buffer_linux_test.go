package transport

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPausedTLSClientKeepsNoRecordBuffer(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	w := &wire{Conn: near}
	server, client := newTLSConn(w, &tls.Config{Certificates: testkit.SelfSigned(t, testkit.LeafTemplate("broker")).TLS(), SessionTicketsDisabled: true}, 0),
		tls.Client(far, &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true})
	sent := bytes.Repeat([]byte("0123456789abcdef"), 2*maxRecordSize/16)
	go func() {
		_, _ = client.Write(sent)
		_ = far.Close()
	}()
	testkit.Must(t, server.Handshake())
	encrypted, err := io.ReadAll(near)
	testkit.Must(t, err)
	w.Conn = nil

	var received []byte
	for plain := make([]byte, maxRecordSize); len(encrypted) > 0; {
		n := min(server.readLimit(1000), len(encrypted))
		w.lend(encrypted[:n])
		encrypted = encrypted[n:]
		n, _ = server.Read(plain)
		received = append(received, plain[:n]...)
		server.shrink()
		if records, _ := server.buffers(); records == nil || records.Cap() > 4<<10 || len(w.in) > 0 {
			t.Fatalf("after %d bytes: got the buffer %.20v and %d further bytes", len(received), records, len(w.in))
		}
	}
	if !bytes.Equal(received, sent) {
		t.Errorf("got %d bytes that differ from the %d that were sent", len(received), len(sent))
	}
}
