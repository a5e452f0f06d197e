package cluster

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// raftTimeout limits one Raft RPC. Raft extends it for snapshots according to their size.
const raftTimeout = 5 * time.Second

// network connects raftstore to the other nodes.
type network struct{ c *Cluster }

// Secret implements [raftstore.Network].
func (n network) Secret() []byte { return n.c.o.Cookie }

// Transport implements [raftstore.Network].
func (n network) Transport(log hclog.Logger) (raftstore.Transport, error) {
	l := &raftLayer{connQueue: newConnQueue(fixedAddr(n.c.self)), c: n.c, open: map[net.Conn]struct{}{}, redialing: map[raft.ServerAddress][]*redial{}}
	l.ctx, l.stop = context.WithCancel(n.c.ctx)
	n.c.mu.Lock()
	n.c.raft = l
	n.c.mu.Unlock()
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: l, MaxPool: raftstore.PooledConns, Timeout: raftTimeout, Logger: log, MsgpackUseNewTimeFormat: true,
	}), nil
}

// Apply implements [raftstore.Network].
func (n network) Apply(ctx context.Context, leader string, command []byte) (raftstore.Applied, error) {
	return n.c.apply(ctx, leader, command)
}

// ReadIndex implements [raftstore.Network].
func (n network) ReadIndex(ctx context.Context, leader string) (uint64, error) {
	return n.c.readIndex(ctx, leader)
}

// raftLayer is the stream layer of one Raft instance. Raft's server addresses are node IDs, which dialNode resolves.
type raftLayer struct {
	*connQueue
	c    *Cluster
	ctx  context.Context // canceled by Close
	stop context.CancelFunc

	mu        sync.Mutex
	open      map[net.Conn]struct{}            // guarded by mu
	closed    bool                             // guarded by mu
	redialing map[raft.ServerAddress][]*redial // guarded by mu: by node, oldest first
}

// A redial is a call of Dial that is retrying.
type redial struct{ cancel context.CancelFunc }

const (
	redialInterval = 200 * time.Millisecond
	redialTimeout  = 10 * time.Minute
	maxRedials     = 8 // per node
)

// Dial implements [raft.StreamLayer]. It keeps retrying while a node is down. If it returned the error, Raft would back
// off for up to ten seconds, which would delay the node's catch-up when it returns.
func (l *raftLayer) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.dialOnce(id, timeout)
	if err == nil {
		return conn, nil
	}
	ctx, cancel := context.WithTimeout(l.ctx, redialTimeout)
	defer cancel()
	defer l.addRedial(id, &redial{cancel})()
	for periodic.Sleep(ctx, redialInterval) {
		if l.c.store.Load() != nil && !l.c.isMember(string(id)) {
			break // it has been removed or replaced
		}
		if conn, err = l.dialOnce(id, timeout); err == nil {
			return conn, nil
		}
	}
	return nil, err
}

func (l *raftLayer) dialOnce(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	if err := l.c.admitRaft(ctx, string(id)); err != nil {
		return nil, err
	}
	return l.c.dialNode(ctx, string(id), Raft)
}

// addRedial registers a call until remove is called. Beyond maxRedials, it cancels the oldest one, which belongs to an election or a term
// that is over.
func (l *raftLayer) addRedial(id raft.ServerAddress, r *redial) (remove func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls := append(l.redialing[id], r)
	if len(calls) > maxRedials {
		calls[0].cancel()
		calls = calls[1:]
	}
	l.redialing[id] = calls
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.redialing[id] = slices.DeleteFunc(l.redialing[id], func(other *redial) bool { return other == r }); len(l.redialing[id]) == 0 {
			delete(l.redialing, id)
		}
	}
}

// Accept implements [net.Listener].
func (l *raftLayer) Accept() (net.Conn, error) {
	conn, err := l.connQueue.Accept()
	if err != nil {
		return nil, err
	}
	t := &raftConn{Conn: conn, l: l}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		conn.Close()
		return nil, net.ErrClosed
	}
	l.open[t] = struct{}{}
	return t, nil
}

// Close also closes the accepted connections, because Raft reads from them without a deadline and would not stop.
func (l *raftLayer) Close() error {
	l.stop()
	l.mu.Lock()
	l.closed = true
	open := l.open
	l.open = map[net.Conn]struct{}{}
	l.mu.Unlock()
	for conn := range open {
		conn.Close()
	}
	return l.connQueue.Close()
}

type raftConn struct {
	net.Conn
	l *raftLayer
}

// Close implements [net.Conn].
func (t *raftConn) Close() error {
	t.l.mu.Lock()
	delete(t.l.open, t)
	t.l.mu.Unlock()
	return t.Conn.Close()
}

var (
	_ raftstore.Network = network{}
	_ raft.StreamLayer  = (*raftLayer)(nil)
)
