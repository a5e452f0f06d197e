package replica

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// narrowConn takes only room bytes at once. Its Write waits until the channel is closed.
type narrowConn struct {
	net.Conn
	room    int
	drained chan struct{}
	got     []byte
}

func (c *narrowConn) WriteNow(bufs [][]byte) int {
	n := min(c.room, len(bufs[0]))
	c.got, c.room = append(c.got, bufs[0][:n]...), c.room-n
	return n
}

func (c *narrowConn) Write(p []byte) (int, error) {
	<-c.drained
	c.got = append(c.got, p...)
	return len(p), nil
}

func TestImmediateWritesKeepTheOrderAndNeverWait(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		g, conn := new(group), &narrowConn{drained: make(chan struct{})}
		l := &link{conn: conn, wake: make(chan struct{}, 1)}
		ctx, cancel := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() { g.write(ctx, l) })
		defer writer.Wait()
		defer cancel()
		var want sendQueue
		send := func(room int, entry []byte) {
			m := &pb.Message{Index: new(uint64(want.size())), Entries: []*pb.Entry{{Data: entry}}}
			want.addMessage(0, m)
			g.mu.Lock()
			conn.room = room
			l.queue.addMessage(0, m)
			l.flush()
			g.mu.Unlock()
			synctest.Wait()
		}
		wantWritten := func(step string, size int) {
			t.Helper()
			if all := bytes.Join(want.all(), nil); !bytes.Equal(conn.got, all[:size]) {
				t.Fatalf("%s: got %d bytes, want the first %d of the frames", step, len(conn.got), size)
			}
		}

		send(1<<20, nil)
		first := want.size()
		wantWritten("a short frame", first)
		send(3, nil)
		wantWritten("a full socket", first+3)
		send(1<<20, nil)
		wantWritten("room while the writer has the rest of a frame", first+3)
		close(conn.drained)
		synctest.Wait()
		wantWritten("the writer has finished", want.size())
		send(1<<20, make([]byte, minSharedData))
		send(1<<20, nil)
		wantWritten("a large entry", want.size())
	})
}
