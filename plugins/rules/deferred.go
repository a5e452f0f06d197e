package rules

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// deferredWait limits how long a message waits for the deferred messages of its client. After that it is rejected, or is deferred
// too if it cannot be rejected.
const deferredWait = 5 * time.Second

// deferredMessages counts, by client, the wills and other messages that wait in the queues of rules with jq. A client's later
// messages wait for them, so that its rows keep their order.
type deferredMessages struct {
	any  atomic.Bool   // byQueue is not empty
	wake chan struct{} // tells Engine.serveQueues of a new input; has room for one signal

	mu      sync.Mutex // guards the fields below
	byQueue map[*outbox.Queue]map[string]int
	changed chan struct{} // closed when a count reaches zero; nil if nobody waits
}

// deferredClient returns the client of a queued input that is a deferred message.
func deferredClient(stored *engine.Message) (clientID string, ok bool) {
	if stored.Topic != deferredTopic {
		return "", false
	}
	row, err := rulesql.ParseStored(stored.Payload)
	return row.Member("clientid").Str() + row.Member("client_id").Str(), err == nil && row.Member("event").Str() == rulesql.MessagePublish.Name(5)
}

// add counts an input that has entered q.
func (w *deferredMessages) add(q *outbox.Queue, stored *engine.Message) {
	if client, ok := deferredClient(stored); ok {
		w.mu.Lock()
		if w.byQueue[q] == nil {
			w.byQueue[q] = map[string]int{}
		}
		w.byQueue[q][client]++
		w.any.Store(true)
		w.mu.Unlock()
	}
	select {
	case w.wake <- struct{}{}:
	default: // a signal is already pending
	}
}

// remove undoes add.
func (w *deferredMessages) remove(q *outbox.Queue, stored *engine.Message) {
	client, ok := deferredClient(stored)
	w.mu.Lock()
	defer w.mu.Unlock()
	if counts := w.byQueue[q]; ok && counts[client] > 1 {
		counts[client]--
	} else if ok {
		delete(counts, client)
		w.notify()
	}
}

// resetIfEmpty forgets the inputs that have left q in another way, such as those that a full queue has dropped.
func (w *deferredMessages) resetIfEmpty(q *outbox.Queue) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byQueue[q] != nil && q.Info().Len == 0 {
		delete(w.byQueue, q)
		w.any.Store(len(w.byQueue) > 0)
		w.notify()
	}
}

// notify wakes the waiting messages. mu is held.
func (w *deferredMessages) notify() {
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
}

// pending returns nil if a client has no deferred messages, and otherwise a channel that is closed when that may have changed.
func (w *deferredMessages) pending(clientID string) <-chan struct{} {
	if !w.any.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, counts := range w.byQueue {
		if counts[clientID] > 0 {
			if w.changed == nil {
				w.changed = make(chan struct{})
			}
			return w.changed
		}
	}
	return nil
}

// await waits until a client has no deferred messages. It returns false after deferredWait.
func (w *deferredMessages) await(clientID string) bool {
	var timeout <-chan time.Time
	for changed := w.pending(clientID); changed != nil; changed = w.pending(clientID) {
		if timeout == nil {
			timeout = time.After(deferredWait)
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		}
	}
	return true
}
