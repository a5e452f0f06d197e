package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// InstallArrival begins the arrival of an empty session, and returns the reason code that its client would get.
func (e *Engine) InstallArrival(clientID string) byte {
	b := e.borrowBatch()
	defer b.release()
	_, code := e.moves.installArrival(b, &claimRequest{clientID: clientID}, &arrival{}, &MoveState{})
	return byte(code)
}

// SetFallbackQueueBytes changes fallbackQueueBytes for a test that does not run in parallel with others.
func SetFallbackQueueBytes(t *testing.T, bytes int64) {
	before := fallbackQueueBytes
	fallbackQueueBytes = bytes
	t.Cleanup(func() { fallbackQueueBytes = before })
}

// HasHandler reports whether a goroutine is handling the login or the input of c.
func (c *Conn) HasHandler() bool { return c.hasHandler() }

// ChecksDeliveries reports whether the deliveries of a session are checked.
func ChecksDeliveries(e *Engine, id string) bool {
	return e.sessionOf(id).permissions.Load().Listing() != nil
}

// CachedDecisions returns the number of entries in the cache of a connected client.
func CachedDecisions(e *Engine, id string) int {
	decisions, _ := e.connOf(id).acl.Len()
	return decisions
}

// ForwardRound subscribes a client to filter, and returns a round of BenchmarkForward with its number of messages.
func ForwardRound(b *testing.B, rules Authorizer, filter string, qos packet.QoS) (e *Engine, round func(), messages int) {
	w := newWorld(b)
	w.e.AddAuthorizer("file", 0, rules)
	batch := w.e.NewBatch()
	sub := w.bare(batch, "s", subscription(filter, qos))
	return w.e, forwardRound(batch, w.bare(batch, "p"), sub, qos), forwardWindow
}

// IsRefreshing reports whether subscriptions wait to be checked against new answers of the ACL sources.
func IsRefreshing(e *Engine) bool {
	q := &e.revocation.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, j := range q.jobs {
		if j.lane != noLane {
			return true
		}
	}
	return false
}

// A Fleet has clients whose output is discarded.
type Fleet struct {
	Engine *Engine
	w      *world
	batch  *Batch
}

// NewFleet returns a Fleet without clients, on an engine that retains messages.
func NewFleet(b *testing.B) *Fleet {
	w := newWorld(b)
	if err := w.e.EnableRetainer(RetainerOptions{}); err != nil {
		b.Fatal(err)
	}
	return &Fleet{w.e, w, w.e.NewBatch()}
}

// Connect connects a client, and returns a function that handles one read of it.
func (f *Fleet) Connect(id string, list ...packet.Packet) (feed func([]byte)) {
	c := f.w.bare(f.batch, id, list...)
	return func(in []byte) {
		c.Feed(f.batch, in)
		f.batch.Flush()
	}
}

// IsBlocked reports whether denied messages block allowed ones of a client.
func IsBlocked(e *Engine, clientID string) bool {
	s := e.sessionOf(clientID)
	return s != nil && s.blockedAt() != 0
}
