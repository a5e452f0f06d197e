package deadletter

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const (
	maxPayload = 64 << 10 // bytes of a payload that a list shows
	maxPage    = 4 << 20  // bytes of payloads at which a page ends
)

// Store has the dead letters of the connectors of one node. It works while a connector's plugin is unloaded, and is safe for
// concurrent use.
type Store struct {
	engine  *engine.Engine
	format  func(kind string, m *engine.Message)
	log     *slog.Logger
	indexes indexes
	moves   longlock.Mutex // serializes retries, repairs and deletions, so that two requests do not both queue the same dead letter
}

// NewStore returns the dead letters in the outboxes of e. format makes a copy of one readable, as [plugins.Set.FormatDeadLetter] does.
// log records deletions, so it should ignore the log level.
func NewStore(e *engine.Engine, format func(kind string, m *engine.Message), log *slog.Logger) *Store {
	return &Store{engine: e, format: format, log: log}
}

// Letter describes a message that the remote system of a connector did not accept.
type Letter struct {
	ID, Reason     string
	At, ReceivedAt time.Time
	Topic, From    string
	QoS            int
	Retain         bool
	Payload        []byte // truncated
	Size           int    // of the complete payload
	Rule           string // sinks only
	Input          []byte // sinks only

	Destination      string `json:",omitempty"` // an address
	OtherDestination bool   `json:",omitempty"` // the connector has been deleted and created with another one
}

// Key orders dead letters by time, across nodes.
func (d *Letter) Key() string { return fmt.Sprintf("%020d-%s", d.At.UnixNano(), d.ID) }

// Page is a part of the dead letters of one connector on one node.
type Page struct {
	Items []Letter
	Total int
	More  bool // further dead letters follow Items
}

// findOutbox returns the outbox with a connector's dead letters.
func (s *Store) findOutbox(kind, name string) (*engine.Outbox, error) {
	if dead := s.engine.FindOutbox(QueueOf(plugins.QueueName(kind, name))); dead != nil {
		return dead, nil
	}
	return nil, plugins.ErrNoConnector
}

// List returns up to limit dead letters of a connector whose Key is greater than after, ordered by Key. The error
// is plugins.ErrNoConnector or that of the message store.
func (s *Store) List(ctx context.Context, kind, name, after string, limit int) (page Page, err error) {
	dead, err := s.findOutbox(kind, name)
	if err != nil {
		return page, err
	}
	lineage := s.lineageOf(kind, name)
	page.Items, page.More, err = s.indexes.of(dead).list(ctx, dead, after, limit, func(x engine.OutboxEntry) Letter {
		return s.describe(kind, x, lineage)
	})
	page.Total = dead.Info().Len
	return page, err
}

func (s *Store) lineageOf(kind, name string) Lineage {
	if queue := s.engine.FindOutbox(plugins.QueueName(kind, name)); queue != nil {
		return ReadLineage(queue)
	}
	return Lineage{}
}

func (s *Store) describe(kind string, x engine.OutboxEntry, lineage Lineage) Letter {
	h, m := open(x)
	s.format(kind, &m)
	d := Letter{
		ID: h.ID, Reason: h.Reason, At: h.At, ReceivedAt: m.At, From: m.From, QoS: int(m.QoS), Retain: m.Retain,
		Payload: bytes.Clone(m.Payload[:min(len(m.Payload), maxPayload)]), Size: len(m.Payload),
		Destination: h.Address, OtherDestination: lineage.excludes(&h),
	}
	switch properties := packet.Properties(m.Properties); kind {
	case plugins.KindBridge, plugins.KindRule, plugins.KindWebHook:
		d.Topic = m.Topic
	case plugins.KindSink:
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

// eachSelected calls handle with batches of the dead letters that have the given IDs, or of all if ids is nil. It begins behind the
// sequence number after.
func eachSelected(ctx context.Context, dead *engine.Outbox, ids []string, after uint64, handle func([]engine.OutboxEntry) error) error {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	for batch, err := range dead.Batches(ctx, after) {
		if ids != nil {
			batch = slices.DeleteFunc(batch, func(x engine.OutboxEntry) bool {
				id, _ := identify(x)
				i, selected := slices.BinarySearch(ids, id)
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

// removeEntries removes entries even if ctx has ended, because they may have been queued again.
func removeEntries(ctx context.Context, dead *engine.Outbox, entries []engine.OutboxEntry) (int, error) {
	seqs := make([]uint64, len(entries))
	for i := range entries {
		seqs[i] = entries[i].Seq
	}
	return dead.Remove(context.WithoutCancel(ctx), seqs...)
}

// Delete deletes the dead letters with the given IDs, or all if ids is nil. It returns their number, even with an
// error. The error is plugins.ErrNoConnector or that of the message store.
func (s *Store) Delete(ctx context.Context, kind, name string, ids []string) (n int, err error) {
	dead, err := s.findOutbox(kind, name)
	if err != nil {
		return 0, err
	}
	s.moves.Lock()
	if ids == nil {
		n = dead.Purge()
	} else {
		err = eachSelected(ctx, dead, ids, 0, func(batch []engine.OutboxEntry) error {
			removed, err := removeEntries(ctx, dead, batch)
			n += removed
			return err
		})
	}
	s.moves.Unlock()
	if n == 0 {
		return 0, err
	}
	s.log.Warn("dead letters deleted by an operator", "outbox", plugins.QueueName(kind, name), "messages", n)
	return n, cmp.Or(err, dead.Sync(ctx))
}

// ErrQueueFull means that dead letters were not retried because they would displace queued messages.
var ErrQueueFull = errors.New("the queue is full; retry the remaining dead letters when it is shorter")

// Retry moves the dead letters with the given IDs, or all if ids is nil, to the end of the connector's queue. Those that were meant for
// another destination stay, with an error, unless toNewDestination is set. It returns how many it has moved, even with an error. The other errors are
// plugins.ErrNoConnector, ErrQueueFull and that of the message store.
func (s *Store) Retry(ctx context.Context, kind, name string, ids []string, toNewDestination bool) (n int, err error) {
	dead, err := s.findOutbox(kind, name)
	if err != nil {
		return 0, err
	}
	queue := s.engine.Outbox(plugins.QueueName(kind, name))
	var missing RetryIDs // for the dead letters that have none
	requeue := func(h header, m engine.Message) error {
		m.QoS = max(m.QoS, 1) // with QoS 0, a restart would lose it
		if _, rest, ok := cutUserProperty(m.Properties, RowID); ok && kind == plugins.KindSink {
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
	s.moves.Lock()
	defer s.moves.Unlock()
	var errOther error
	err = eachSelected(ctx, dead, ids, 0, func(batch []engine.OutboxEntry) (err error) {
		lineage, moved := ReadLineage(queue), batch[:0]
		for _, x := range batch {
			h, m := open(x)
			if !toNewDestination && lineage.excludes(&h) {
				if errOther == nil {
					errOther = fmt.Errorf("the others were queued for %s, before the connector was deleted; to send them, %s", describeOther(&h), adviceOnOther)
				}
				continue
			}
			if err = requeue(h, m); err != nil {
				break
			}
			moved = append(moved, x)
		}
		if n += len(moved); len(moved) == 0 {
			return err
		}
		_, removeErr := removeEntries(ctx, dead, moved)
		return cmp.Or(removeErr, err, queue.AwaitPaging(ctx))
	})
	return n, cmp.Or(err, errOther)
}
