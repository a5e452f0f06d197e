package outbox

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queue of a connector follows its settings when they are edited. A connector that is created under the name of a deleted one is a new
// one, however. If it has another destination, it must not get the old messages unasked, so those become dead letters.
// The queue's [deadletter.Lineage] records what is needed to tell the two cases apart.

// Destination identifies where a connector sends its messages.
type Destination struct {
	Digest   string // from [Digest]
	Address  string // for people, without secrets
	Deletion string // from [Records.LastDeletion], in the version of the metadata that has the connector's settings
}

// Digest identifies the settings that name a destination, which can have secrets.
func Digest(settings ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(settings, "\x00")))
	return hex.EncodeToString(sum[:16])
}

// deletionPrefix, followed by the name of a queue, is the key of a record that changes whenever its connector is deleted.
const deletionPrefix = "deleted/"

// RecordDeletion lets the nodes that are down now tell a later connector of this queue from an edited one. A single node needs no
// record, which would prevent it from joining a cluster.
func RecordDeletion(ctx context.Context, s *raftstore.Store, queue string) error {
	if len(s.Members()) == 1 {
		return nil
	}
	return Write(ctx, s, deletionPrefix+queue, rand.Text()[:12])
}

// LastDeletion identifies the latest call of [RecordDeletion] for a queue. It is empty if there was none.
func (r Records) LastDeletion(queue string) (id string) {
	r.Get(deletionPrefix+queue, &id)
	return id
}

// oldMessages is the task that moves the messages for another destination to the dead letters.
type oldMessages struct {
	exist atomic.Bool
	mu    sync.Mutex // guards stop, and serializes the changes of the note
	stop  func()     // nil if no task has been started
}

// SendTo declares the destination of the queue's connector. Call it whenever that may have changed, and before messages for it are queued.
// Afterward, no consumer may start while [Queue.HasOldMessages] is true.
func (q *Queue) SendTo(d Destination) {
	q.old.mu.Lock()
	defer q.old.mu.Unlock()
	if q.HasOldMessages() {
		return
	}
	old, to := deadletter.ReadLineage(q.Outbox), deadletter.Destination{Digest: d.Digest, Address: d.Address}
	missedDeletion := old.Digest != "" && old.Deletion != d.Deletion
	if !old.Abandoned && !missedDeletion || old.Digest == d.Digest {
		old.Edited(to, d.Deletion).Save(q.Outbox)
		return
	}
	next, n := deadletter.Lineage{Destination: to, Deletion: d.Deletion, Replaced: true}, q.countMessages()
	if n == 0 {
		next.Save(q.Outbox)
		return
	}
	deadletter.Lineage{Abandoned: true, Replaced: true}.Save(q.Outbox) // until the task has ended, the queue has messages for two destinations
	q.old.exist.Store(true)
	q.old.stop = Go(func(ctx context.Context) {
		defer q.old.exist.Store(false)
		if q.setAsideFirst(ctx, n, old.Destination) {
			next.Save(q.Outbox)
		}
	})
}

// HasOldMessages reports whether the queue still begins with messages for another destination.
func (q *Queue) HasOldMessages() bool { return q.old.exist.Load() }

// Abandon declares that no connector has the queue.
func (q *Queue) Abandon() {
	q.stopSettingAside()
	q.old.mu.Lock()
	defer q.old.mu.Unlock()
	abandon(q.Outbox)
}

// abandon leaves an unused queue without a note, because messages for a new connector can reach a node before its settings do.
func abandon(o *engine.Outbox) {
	l := deadletter.ReadLineage(o)
	if isUsed := l.Digest != "" || o.Info().Len > 0; isUsed && !l.Abandoned {
		l.Abandoned = true
		l.Save(o)
	}
}

func (q *Queue) stopSettingAside() {
	q.old.mu.Lock()
	defer q.old.mu.Unlock()
	if q.old.stop != nil {
		q.old.stop()
		q.old.stop = nil
	}
}

// countMessages returns the length of the queue without the handshakes that only await their PUBCOMP.
func (q *Queue) countMessages() int {
	i := q.Info()
	n := i.Len - i.Open
	if i.Open > 0 {
		q.Scan(func(_ engine.OutboxEntry, sent bool) bool {
			if sent {
				n++
			}
			return sent
		})
	}
	return n
}

// setAsideFirst moves the n oldest messages, which were queued for to, to the dead letters. It returns false if ctx ends first.
func (q *Queue) setAsideFirst(ctx context.Context, n int, to deadletter.Destination) bool {
	for ctx.Err() == nil {
		if n = min(n, q.countMessages()); n == 0 { // the queue may have been purged
			return true
		}
		step, cancel := context.WithTimeout(ctx, time.Second)
		entries, err := q.Outbox.Read(step, min(n, 1000), 4<<20) // this delivers nothing, so it works in every state
		hasTimedOut := step.Err() != nil
		cancel()
		moved := 0
		if err == nil {
			moved, err = q.setAside(entries, to)
		}
		if n -= moved; err != nil && !hasTimedOut {
			q.Failed(err)
			periodic.Sleep(ctx, time.Second)
		}
		_ = q.AwaitPaging(ctx) // it only sets the pace, and the next step reports a failing store
	}
	return false
}

// setAside moves the oldest entries to the dead letters, and returns how many it has moved.
func (q *Queue) setAside(entries []engine.OutboxEntry, to deadletter.Destination) (n int, err error) {
	var moved []uint64
	for _, x := range entries {
		if err = q.dead.Transfer(deadletter.New(x.Message, deadletter.ReasonOtherDestination, to, nil)); err != nil {
			break
		}
		moved = append(moved, x.Seq)
	}
	q.Delete(moved...)
	q.deadLettered.Add(int64(len(moved)))
	return len(moved), err
}
