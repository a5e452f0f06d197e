package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// DeadLetterKeys returns the keys that limit the dead letters of a connector. prefix begins their names, such as
// "web.hook".
func DeadLetterKeys(plugin, prefix string) []config.Key {
	return []config.Key{
		{
			Name: prefix + ".dead_letters.max_len", Type: config.Integer, Min: 1, Plugin: plugin,
			Doc: "Maximum number of dead letters on one node. At the limit, the oldest dead letter is dropped, which is counted, logged and raises an alert. Without a limit, they may fill the connector's share of the store.",
		},
		{
			Name: prefix + ".dead_letters.max_total_size", Type: config.Bytesize, Min: 1024, Plugin: plugin,
			Doc: "Maximum size of the dead letters on one node. At the limit, the oldest are dropped, as for max_len.",
		},
	}
}

// defaultBadRunLen and defaultBadRunBytes are the result of [Queue.MaxBadRun] for dead letters without limits.
const defaultBadRunLen, defaultBadRunBytes = 10_000, 64 << 20

// deadLimits are the limits of the dead letters. A limit of 0 means none.
type deadLimits struct {
	settings *config.Config // from which len and bytes were read
	len      int
	bytes    int64
	keep     bool // at a limit, no dead letter is added, and none is dropped
}

// ConfigureDeadLetters applies the keys of DeadLetterKeys. New settings may be a repair, so earlier rejections no longer make the
// connector fail.
func (q *Queue) ConfigureDeadLetters(cfg *config.Config, prefix string) {
	isNew := false
	q.changeDeadLimits(func(l *deadLimits) {
		isNew, l.settings = l.settings != cfg, cfg
		l.len, l.bytes = cfg.Int(prefix+".dead_letters.max_len"), cfg.Bytes(prefix+".dead_letters.max_total_size")
	})
	if isNew {
		q.forgetRejections()
	}
}

// limitedShare is the reciprocal of the part of the store that the dead letters of LimitDeadLetters may use. Most rules have them by
// default, and large inputs must not displace queued messages.
const limitedShare = 32

// LimitDeadLetters sets the number of dead letters beyond which the oldest is dropped, and limits their size too. 0 lifts both limits.
// If there are more already, their amount becomes the limit, so that setting it drops none.
func (q *Queue) LimitDeadLetters(n int) {
	var bytes int64
	if n > 0 {
		store, _ := q.env.Engine.StoreStats() // a fault does not change the limit
		present := q.dead.Info()
		n, bytes = max(n, present.Len), max(cmp.Or(store.MaxBytes/limitedShare, defaultBadRunBytes), present.Bytes)
	}
	q.changeDeadLimits(func(l *deadLimits) { l.len, l.bytes = n, bytes })
}

// KeepDeadLetters sets what happens at a limit of the dead letters. If keep is set, [Queue.DeadLetter] fails with
// [ErrDeadLettersFull]. Otherwise the oldest dead letter is dropped, as it always is at the connector's share of the store.
func (q *Queue) KeepDeadLetters(keep bool) {
	q.changeDeadLimits(func(l *deadLimits) { l.keep = keep })
}

func (q *Queue) changeDeadLimits(change func(*deadLimits)) {
	q.deadMu.Lock()
	defer q.deadMu.Unlock()
	change(&q.deadLimits)
	if q.deadLimits.keep {
		q.dead.Limit(0, 0)
	} else {
		q.dead.Limit(q.deadLimits.len, q.deadLimits.bytes)
	}
}

// MaxBadRun returns the number and the size of the rejected messages behind which a consumer looks for one that is accepted. It has
// them in memory, and they must fit into the dead letters.
func (q *Queue) MaxBadRun() (messages, bytes int) {
	q.deadMu.Lock()
	defer q.deadMu.Unlock()
	return cmp.Or(q.deadLimits.len, defaultBadRunLen), int(min(cmp.Or(q.deadLimits.bytes, defaultBadRunBytes), math.MaxInt/2))
}

// DeadLettersUsed returns the fraction of their limits that the dead letters use, or 0 if they have none.
func (q *Queue) DeadLettersUsed() float64 {
	q.deadMu.Lock()
	defer q.deadMu.Unlock()
	return q.deadUsed()
}

// DeadLetterHealth reports dead letters that are more than half full. title names the connector, as in "sink db".
func (q *Queue) DeadLetterHealth(title string) []plugins.Outage {
	q.deadMu.Lock()
	defer q.deadMu.Unlock()
	used, state, effect := q.deadUsed(), "more than half full", "the oldest ones are dropped"
	if used <= 0.5 {
		return nil
	} else if used >= 1 {
		state = "full"
	}
	if q.deadLimits.keep {
		effect = "a rejected row blocks the queue"
	}
	return []plugins.Outage{{
		What: "dead letters of " + title, Message: "the dead letters of " + title + " are " + state, Missing: true,
		Why: fmt.Errorf("when they are full, %s; fix the cause, and retry them", effect),
	}}
}

// deadUsed is DeadLettersUsed with deadMu held.
func (q *Queue) deadUsed() (used float64) {
	i := q.dead.Info()
	messages, bytes := q.deadLimits.len, q.deadLimits.bytes
	if messages > 0 {
		used = float64(i.Len) / float64(messages)
	}
	if bytes > 0 {
		used = max(used, float64(i.Bytes)/float64(bytes))
	}
	return used
}

// ErrDeadLettersFull means that a message stays in its queue, because no dead letter may be dropped to make room.
var ErrDeadLettersFull = errors.New("the dead letters are full: retry them, or raise dead_letters.max_len and dead_letters.max_total_size")

// DeadLetter stores a copy of m, which is a message of the outbox from, as a dead letter. from is the queue's own outbox
// or an adopted one. The secrets of cfg are removed from why.
//
// The caller then removes m from its outbox. The journal records both steps in that order, so a crash cannot lose m. After
// an error, m must stay.
func (q *Queue) DeadLetter(from *engine.Outbox, m *engine.Message, why error, cfg *config.Config) error {
	if m == nil {
		return errors.New("store a dead letter: the message has left the queue")
	}
	reason, to := cfg.Hide(why.Error()), deadletter.ReadLineage(q.Outbox).Destination
	q.deadMu.Lock()
	err := ErrDeadLettersFull
	if !q.deadLimits.keep || q.deadUsed() < 1 {
		err = from.Sibling(q.dead.Name()).Transfer(deadletter.New(*m, reason, to, &q.retryIDs))
	}
	q.deadMu.Unlock()
	if err != nil {
		return fmt.Errorf("store a dead letter: %w", err)
	}
	q.deadLettered.Add(1)
	q.Failed(why)
	q.mu.Lock()
	q.deadReason = reason
	q.rejections.add(q.Sent.Load(), time.Now())
	q.mu.Unlock()
	// The reason itself can quote a payload.
	q.log.Error("connector moved a message to the dead letters", "reason", cmp.Or(audit.ErrorClass(reason), "see the dead letter"))
	return nil
}

// OpenLocal is [Open] for a queue whose consumer is in this node. summary explains its dead letters in their alarm.
func OpenLocal(env plugins.Env, name, summary string) *Queue {
	q := Open(env, name)
	q.deadSummary = summary
	return q
}

// PutDeadLetter stores m as a dead letter, as an effect of d. It does not block.
func (q *Queue) PutDeadLetter(d *engine.Derivation, m engine.Message, reason string) error {
	return d.Put(q.dead, deadletter.New(m, reason, deadletter.Destination{}, nil))
}

var errDeadFull = errors.New("the dead-letter queue is full, so its oldest messages are dropped: retry the dead letters, or raise store.max_bytes and any limit of the dead letters")

// lookAtDeadLetters counts evicted dead letters, maintains their alarm, and moves them off a draining node.
func (q *Queue) lookAtDeadLetters() {
	i := q.dead.Info()
	q.mu.Lock()
	evicted, reason := i.Dropped-q.deadEvicted, q.deadReason
	q.deadEvicted = i.Dropped
	q.mu.Unlock()
	if evicted > 0 {
		q.Drop(int(evicted), errDeadFull)
	}
	switch exist := i.Len > 0; {
	case exist && !q.deadAlarm:
		// The reason can quote a payload, and alarms are published below $SYS.
		q.alarms.Raise(alarm.DeadLetters.NewFor(q.Name(),
			cmp.Or(audit.ErrorClass(reason), q.deadSummary)+"; list and retry them with the dead-letters commands of lacewing ctl"))
	case !exist && q.deadAlarm:
		q.alarms.Clear(alarm.DeadLetters.IDFor(q.Name()))
	}
	if q.deadAlarm = i.Len > 0; !q.deadAlarm {
		q.forgetRejections()
	}
	peer := ""
	if q.deadAlarm && q.env.Engine.Draining() {
		// A random node, because some of the others may be draining too.
		if up := slices.DeleteFunc(q.env.Engine.Links(), func(l engine.LinkInfo) bool { return !l.Up }); len(up) > 0 {
			peer = up[rand.IntN(len(up))].Peer
		}
	}
	q.dead.PassOn(peer)
}
