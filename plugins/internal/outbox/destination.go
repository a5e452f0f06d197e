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
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queue of a connector follows its settings when they are edited. A connector that is created under the name of a deleted one is a new
// one, however. If it has another destination, it must not get the old messages unasked, so those become dead letters.
//
// Each queue has a persistent note of the form "[unloaded ]DIGEST[ DELETION]". The mark says that no connector has the queue.

const abandonedMark = "unloaded "

// Destination identifies where a connector sends its messages.
type Destination struct {
	Digest   string // from [Digest]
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

// noteOf returns the outbox that has the note of the queue o. A bridge needs the note of o for its session.
func noteOf(o *engine.Outbox) *engine.Outbox {
	if strings.HasPrefix(o.Name(), plugins.QueueName(plugins.KindBridge, "")) {
		return o.Sibling(deadletter.QueueOf(o.Name()))
	}
	return o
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
	holder, next := noteOf(q.Outbox), strings.TrimSpace(d.Digest+" "+d.Deletion)
	if holder.Note() == next {
		return
	}
	note, isAbandoned := strings.CutPrefix(holder.Note(), abandonedMark)
	digest, deletion, _ := strings.Cut(note, " ")
	missedDeletion := digest != "" && deletion != d.Deletion
	n := q.countMessages()
	if !isAbandoned && !missedDeletion || digest == d.Digest || n == 0 {
		holder.SetNote(next)
		return
	}
	holder.SetNote(abandonedMark) // until the task has ended, the queue has messages for two destinations
	q.old.exist.Store(true)
	q.old.stop = Go(func(ctx context.Context) {
		defer q.old.exist.Store(false)
		if q.setAsideFirst(ctx, n) {
			holder.SetNote(next)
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
	holder := noteOf(o)
	note := holder.Note()
	if isUsed := note != "" || o.Info().Len > 0; isUsed && !strings.HasPrefix(note, abandonedMark) {
		holder.SetNote(abandonedMark + note)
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

const reasonOtherDestination = "it was queued for another destination, before the connector was deleted or unloaded"

// setAsideFirst moves the n oldest messages to the dead letters. It returns false if ctx ends first.
func (q *Queue) setAsideFirst(ctx context.Context, n int) bool {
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
			moved, err = q.setAside(entries)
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
func (q *Queue) setAside(entries []engine.OutboxEntry) (n int, err error) {
	var moved []uint64
	for _, x := range entries {
		if err = q.dead.Transfer(deadletter.New(x.Message, reasonOtherDestination, nil)); err != nil {
			break
		}
		moved = append(moved, x.Seq)
	}
	q.Delete(moved...)
	q.deadLettered.Add(int64(len(moved)))
	return len(moved), err
}
