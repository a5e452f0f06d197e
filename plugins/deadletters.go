package plugins

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A dead letter is a message in a second outbox of its connector, so it is persisted, replicated, adopted and backed up
// like a queued message. A user property in front of the message's own properties records why it is there.

const (
	deadLetterProperty = "lacewing-dead-letter"

	maxDeadLetterReason  = 1000     // bytes
	maxDeadLetterPayload = 64 << 10 // bytes of a payload that a list shows
	maxDeadLetterPage    = 4 << 20  // bytes of payloads at which a page ends
)

// The user properties of a row in the queue of a sink. RowID comes first. The correlation data holds the rule's input.
const (
	RowID     = "id"
	RowClient = "client"
	RowRule   = "rule"
	RowTopic  = "topic"
)

// DeadLetterQueue returns the name of the outbox that holds the dead letters of the named outbox.
func DeadLetterQueue(queue string) string { return engine.DeadLetterPrefix + queue }

// deadLetterHeader is the value of deadLetterProperty.
type deadLetterHeader struct {
	ID     string     `json:"id"`
	At     time.Time  `json:"at"`
	Reason string     `json:"reason"`
	QoS    packet.QoS `json:"qos"`
	Expiry *uint32    `json:"expiry,omitempty"`
	// RetryID is the ID with which the row of a sink is queued again. The dead letters of release 0.11.0 and earlier ones lack it.
	RetryID string `json:"retry_id,omitempty"`
}

// RetryIDs assigns the IDs with which the rows of a sink are retried. The zero value is ready for use.
//
// A database has recorded the first ID of a dead letter's row as handled, so a retry needs another one. It is stored with the dead letter,
// and the row keeps it from then on. If a crash leaves the row both queued and among the dead letters, the database thus gets one ID twice,
// and writes the row once.
type RetryIDs struct {
	series string
	count  int
}

// MaxRetrySeries is the number of IDs in a series of retried rows. An operator retries them in any order, so it must be low enough that the
// position of a sink can record every gap.
const MaxRetrySeries = 1000

// retrySeriesPrefix begins the series of retried rows. Other series have only capital letters and digits.
const retrySeriesPrefix = "retry"

// IsRetryID reports whether the ID or the series of a row comes from [RetryIDs].
func IsRetryID(id string) bool { return strings.HasPrefix(id, retrySeriesPrefix) }

// assign returns the ID with which the row that has the given ID is retried.
func (r *RetryIDs) assign(id string) string {
	if IsRetryID(id) {
		return id
	}
	if r.series == "" || r.count == MaxRetrySeries {
		r.series, r.count = retrySeriesPrefix+rand.Text()[:12], 0
	}
	r.count++
	return r.series + "-" + strconv.Itoa(r.count)
}

// NewDeadLetter returns the form in which m is stored as a dead letter. reason must not contain secrets. ids may be nil unless m is
// the row of a sink.
func NewDeadLetter(m engine.Message, reason string, ids *RetryIDs) *engine.Message {
	h := deadLetterHeader{ID: rand.Text()[:16], At: time.Now().UTC(), Reason: reason[:min(len(reason), maxDeadLetterReason)], QoS: m.QoS}
	if m.HasExpiry {
		h.Expiry = new(m.Expiry)
	}
	if id, _, isRow := cutUserProperty(m.Properties, RowID); isRow && ids != nil {
		h.RetryID = ids.assign(string(id))
	}
	text, _ := json.Marshal(h) // the fields cannot fail, and the result is a valid MQTT string
	m.Properties = append(packet.Properties(nil).AddUser(deadLetterProperty, string(text)), m.Properties...)
	m.QoS, m.HasExpiry, m.Expiry = 2, false, 0 // QoS 2 moves between nodes exactly once
	return &m
}

// openDeadLetter undoes NewDeadLetter. A message without a readable header is returned unchanged, so that it can still be
// listed and deleted.
func openDeadLetter(x engine.OutboxEntry) (h deadLetterHeader, m engine.Message) {
	m = x.Message
	value, rest, ok := cutUserProperty(m.Properties, deadLetterProperty)
	if !ok || json.Unmarshal(value, &h) != nil || !h.QoS.Valid() {
		return deadLetterHeader{ID: strconv.FormatUint(x.Seq, 10), At: m.At, Reason: "unknown", QoS: m.QoS}, m
	}
	m.Properties, m.QoS = rest, h.QoS
	if h.Expiry != nil {
		m.HasExpiry, m.Expiry = true, *h.Expiry
	}
	return h, m
}

// deadLetterID returns the ID that openDeadLetter finds. A search reads millions, so it avoids decoding the whole header.
func deadLetterID(x engine.OutboxEntry) string {
	value, _, _ := cutUserProperty(x.Properties, deadLetterProperty)
	if rest, ok := bytes.CutPrefix(value, []byte(`{"id":"`)); ok {
		id, _, _ := bytes.Cut(rest, []byte(`"`))
		return string(id)
	}
	h, _ := openDeadLetter(x)
	return h.ID
}

// cutUserProperty removes the first property if it is the named user property.
func cutUserProperty(p packet.Properties, name string) (value, rest []byte, ok bool) {
	if len(p) > 0 && packet.PropertyID(p[0]) == packet.PropUser {
		for first, value := range p.User() {
			if string(first) == name {
				return value, p[1+2+len(first)+2+len(value):], true
			}
			break
		}
	}
	return nil, p, false
}

// DeadLetter describes a message that the remote system of a connector did not accept.
type DeadLetter struct {
	ID, Reason     string
	At, ReceivedAt time.Time
	Topic, From    string
	QoS            int
	Retain         bool
	Payload        []byte // truncated
	Size           int    // of the complete payload
	Rule           string // sinks only
	Input          []byte // sinks only
}

// Key orders dead letters by time, across nodes.
func (d *DeadLetter) Key() string { return fmt.Sprintf("%020d-%s", d.At.UnixNano(), d.ID) }

// DeadLetterPage is a part of the dead letters of one connector on one node.
type DeadLetterPage struct {
	Items []DeadLetter
	Total int
	More  bool // further dead letters follow Items
}

// deadLetterQueue returns the outbox with a connector's dead letters. It does not need the connector's plugin.
func (s *Set) deadLetterQueue(kind, name string) (*engine.Outbox, error) {
	if dead := s.opt.Engine.FindOutbox(DeadLetterQueue(QueueName(kind, name))); dead != nil {
		return dead, nil
	}
	return nil, ErrNoConnector
}

// DeadLetters returns up to limit dead letters of a connector whose Key is greater than after, ordered by Key. The error
// is ErrNoConnector or that of the message store.
func (s *Set) DeadLetters(ctx context.Context, kind, name, after string, limit int) (page DeadLetterPage, err error) {
	dead, err := s.deadLetterQueue(kind, name)
	if err != nil {
		return page, err
	}
	page.Items, page.More, err = s.deadLetterIndexes.of(dead).list(ctx, dead, after, limit, func(x engine.OutboxEntry) DeadLetter {
		return s.describeDeadLetter(kind, x)
	})
	page.Total = dead.Info().Len
	return page, err
}

func (s *Set) describeDeadLetter(kind string, x engine.OutboxEntry) DeadLetter {
	h, m := openDeadLetter(x)
	for _, e := range s.entries {
		if e.FormatDeadLetter != nil {
			e.FormatDeadLetter(kind, &m)
		}
	}
	d := DeadLetter{
		ID: h.ID, Reason: h.Reason, At: h.At, ReceivedAt: m.At, From: m.From, QoS: int(m.QoS), Retain: m.Retain,
		Payload: bytes.Clone(m.Payload[:min(len(m.Payload), maxDeadLetterPayload)]), Size: len(m.Payload),
	}
	switch properties := packet.Properties(m.Properties); kind {
	case KindBridge, KindRule:
		d.Topic = m.Topic
	case KindSink:
		d.Input = bytes.Clone(properties.CorrelationData())
		for name, value := range properties.User() {
			switch string(name) {
			case RowClient:
				d.From = string(value)
			case RowRule:
				d.Rule = string(value)
			case RowTopic:
				d.Topic = string(value)
			}
		}
	}
	return d
}

// deadLetterMoves serializes retries and deletions, so that two requests do not both queue the same dead letter.
var deadLetterMoves sync.Mutex

// eachSelected calls handle with batches of the dead letters that have the given IDs, or of all if ids is nil.
func eachSelected(ctx context.Context, dead *engine.Outbox, ids []string, handle func([]engine.OutboxEntry) error) error {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	for batch, err := range dead.Batches(ctx, 0) {
		if ids != nil {
			batch = slices.DeleteFunc(batch, func(x engine.OutboxEntry) bool {
				i, selected := slices.BinarySearch(ids, deadLetterID(x))
				if selected {
					ids = slices.Delete(ids, i, i+1)
				}
				return !selected
			})
		}
		if len(batch) > 0 {
			err = handle(batch)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return errTimeLimit
		} else if hasFoundAll := ids != nil && len(ids) == 0; err != nil || hasFoundAll {
			return err
		}
	}
	return nil
}

var errTimeLimit = errors.New("the request has reached its time limit; repeat it for the remaining dead letters")

// removeDeadLetters removes entries even if ctx has ended, because they may have been queued again.
func removeDeadLetters(ctx context.Context, dead *engine.Outbox, entries []engine.OutboxEntry) (int, error) {
	seqs := make([]uint64, len(entries))
	for i := range entries {
		seqs[i] = entries[i].Seq
	}
	return dead.Remove(context.WithoutCancel(ctx), seqs...)
}

// DeleteDeadLetters deletes the dead letters with the given IDs, or all if ids is nil. It returns their number, even with an
// error. The error is ErrNoConnector or that of the message store.
func (s *Set) DeleteDeadLetters(ctx context.Context, kind, name string, ids []string) (n int, err error) {
	dead, err := s.deadLetterQueue(kind, name)
	if err != nil {
		return 0, err
	}
	deadLetterMoves.Lock()
	if ids == nil {
		n = dead.Purge()
	} else {
		err = eachSelected(ctx, dead, ids, func(batch []engine.OutboxEntry) error {
			removed, err := removeDeadLetters(ctx, dead, batch)
			n += removed
			return err
		})
	}
	deadLetterMoves.Unlock()
	if n == 0 {
		return 0, err
	}
	s.opt.Say.Warn("dead letters deleted by an operator", "outbox", QueueName(kind, name), "messages", n)
	return n, cmp.Or(err, dead.Sync(ctx))
}

// ErrQueueFull means that dead letters were not retried because they would displace queued messages.
var ErrQueueFull = errors.New("the queue is full; retry the remaining dead letters when it is shorter")

// RetryDeadLetters moves the dead letters with the given IDs, or all if ids is nil, to the end of the connector's queue.
// It returns how many it has moved, even with an error. The error is ErrNoConnector, ErrQueueFull or that of the message
// store.
func (s *Set) RetryDeadLetters(ctx context.Context, kind, name string, ids []string) (n int, err error) {
	dead, err := s.deadLetterQueue(kind, name)
	if err != nil {
		return 0, err
	}
	queue := s.opt.Engine.Outbox(QueueName(kind, name))
	var missing RetryIDs // for the dead letters that have none
	requeue := func(x engine.OutboxEntry) error {
		h, m := openDeadLetter(x)
		m.QoS = max(m.QoS, 1) // with QoS 0, a restart would lose it
		if _, rest, ok := cutUserProperty(m.Properties, RowID); ok && kind == KindSink {
			if h.RetryID == "" {
				h.RetryID = missing.assign("")
			}
			m.Properties = append(packet.Properties(nil).AddUser(RowID, h.RetryID), rest...)
		}
		if !queue.HasRoom(&m) {
			return ErrQueueFull
		}
		return queue.Transfer(&m)
	}
	deadLetterMoves.Lock()
	defer deadLetterMoves.Unlock()
	err = eachSelected(ctx, dead, ids, func(batch []engine.OutboxEntry) (err error) {
		for i := range batch {
			if err = requeue(batch[i]); err != nil {
				batch = batch[:i]
				break
			}
			n++
		}
		_, removeErr := removeDeadLetters(ctx, dead, batch)
		return cmp.Or(removeErr, err, queue.AwaitPaging(ctx))
	})
	return n, err
}
