package rules

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// A backfill is a bookmark of the stream that it reads, so it is stored and moves with that stream. The stream's home node
// runs it in steps. The engine stores the rows of a step together with the new bookmark, and only if the bookmark has not
// changed since the step began. Invariant: exactly the rows before the bookmark's position have been queued.

// BackfillPrefix and the name of a rule form the key of the bookmark of its backfill.
const BackfillPrefix = "backfill/"

// The states of a backfill.
const (
	BackfillRunning = "running"
	BackfillDone    = "done"
	BackfillFailed  = "failed"
)

// The limits of one step.
const (
	stepMessages = 2000
	stepRows     = 4000
	stepTime     = 100 * time.Millisecond // for running the statement
	stepTimeout  = 10 * time.Second
)

// Backfill is the state of a backfill. It is stored as JSON.
type Backfill struct {
	State  string    `json:"state"`
	Rule   []byte    `json:"rule"` // see Rule.digest
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	End    uint64    `json:"end"`              // the offset after the last message that existed at the start
	Offset uint64    `json:"offset,omitempty"` // of the next message; 0 before the first step
	Queued int       `json:"queued,omitempty"` // how many rows of that message have been handled
	// Removed is the stream's StreamBatch.Removed at the last step.
	Removed uint64 `json:"removed,omitempty"`

	Reached time.Time `json:"reached,omitzero"`
	Matched int64     `json:"matched,omitempty"`
	Failed  int64     `json:"failed,omitempty"`
	Rows    int64     `json:"rows,omitempty"`
	Paused  string    `json:"paused,omitempty"`
	Error   string    `json:"error,omitempty"`
	// LastFailure outlasts the rule's list of errors, which a restart clears.
	LastFailure string `json:"last_failure,omitempty"`
}

// NewBackfill returns the initial state for running a rule on the selected period of a stream.
func NewBackfill(r Rule, stream engine.StreamInfo, since, until time.Time) Backfill {
	return Backfill{State: BackfillRunning, Rule: r.digest(), Since: since.UTC(), Until: until.UTC(), End: stream.LastOffset + 1}
}

// ParseBackfill decodes a bookmark. An unreadable one counts as a failed backfill.
func ParseBackfill(bookmark string) (b Backfill) {
	if err := json.Unmarshal([]byte(bookmark), &b); err != nil {
		return Backfill{State: BackfillFailed, Error: "its state cannot be read: " + err.Error()}
	}
	return b
}

// Bookmark encodes the state.
func (b Backfill) Bookmark() string {
	text, _ := json.Marshal(b) // its times are in a valid range
	return string(text)
}

// Canceled returns the state in which a canceled backfill keeps its position.
func (b Backfill) Canceled() Backfill { return b.failed("it was canceled") }

// Resuming returns the new backfill b with the progress of old, if b has the same period and starts where old has failed.
// Otherwise it returns b.
func (b Backfill) Resuming(old Backfill) Backfill {
	if old.State != BackfillFailed || b.Offset == 0 || b.Offset != old.Offset || !b.Since.Equal(old.Since) || !b.Until.Equal(old.Until) {
		return b
	}
	if !slices.Equal(b.Rule, old.Rule) { // the message at the position may have other rows now
		old.Queued = 0
	}
	old.State, old.Rule, old.Error = BackfillRunning, b.Rule, ""
	return old
}

func (b Backfill) failed(why string) Backfill {
	b.State, b.Paused, b.Error = BackfillFailed, "", why
	return b
}

// digest identifies what determines the rows of a rule. It must not depend on the release, because a backfill continues
// during a rolling upgrade.
func (r Rule) digest() []byte {
	h := sha256.New()
	fmt.Fprintf(h, "%q %d %t %t %t", r.SQL, r.Dialect, r.Disabled, r.UndefinedAsText, r.KeepStrings)
	for _, a := range r.Actions {
		if a.Type == ActionSink {
			fmt.Fprintf(h, " %q %q", a.Sink, a.Body)
		}
	}
	return h.Sum(nil)[:12]
}

// runBackfills runs the backfills of this node's streams in turn.
func (e *Engine) runBackfills(ctx context.Context) {
	for scheduler := e.env.Engine.Scheduler(); ctx.Err() == nil; {
		changed, busy := scheduler.Changed(), false
		for _, stream := range e.env.Engine.Streams().Local() {
			for key, bookmark := range stream.Bookmarks {
				if name, ours := strings.CutPrefix(key, BackfillPrefix); ours && ParseBackfill(bookmark).State == BackfillRunning {
					busy = e.stepBackfill(ctx, stream.Name, name, bookmark) || busy
				}
			}
		}
		if !busy {
			hasStreams := len(e.env.Engine.Streams().Definitions())+len(e.env.Engine.Streams().Local()) > 0
			select {
			case <-ctx.Done():
			case <-scheduler.NextAt(periodic.SteadyIf(hasStreams, periodic.Unused), time.Second, changed):
			}
		}
	}
}

// stepBackfill runs one step of the named rule's backfill, and reports whether the next one can follow at once.
func (e *Engine) stepBackfill(ctx context.Context, stream, name, bookmark string) bool {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	b := ParseBackfill(bookmark)
	work, err := e.prepareStep(ctx, stream, name, b)
	if err == nil && work != nil {
		err = e.env.Engine.Streams().Advance(ctx, stream, BackfillPrefix+name, bookmark, func(d *engine.Derivation) string {
			b = work(d)
			return b.Bookmark()
		})
	}
	switch {
	case errors.Is(err, engine.ErrBookmarkChanged), errors.Is(err, engine.ErrStreamUnavailable), errors.Is(err, engine.ErrNoStream), errors.Is(err, context.Canceled):
	case err != nil:
		e.limited.Warn("backfill step failed and will be repeated", "rule", name, "stream", stream, "err", err)
	case b.State == BackfillFailed:
		e.env.Logger.Error("backfill failed", "rule", name, "stream", stream, "rows", b.Rows, "err", b.Error)
	case b.State == BackfillDone:
		e.env.Logger.Info("backfill done", "rule", name, "stream", stream, "rows", b.Rows, "failed", b.Failed)
	}
	return err == nil && work != nil && b.Paused == ""
}

// prepareStep does the slow part of a step, which has no effects. It returns the function that queues the rows and returns the
// new state, or nil if there is nothing to do yet.
func (e *Engine) prepareStep(ctx context.Context, stream, name string, b Backfill) (func(*engine.Derivation) Backfill, error) {
	fail := func(why string) (func(*engine.Derivation) Backfill, error) {
		return func(*engine.Derivation) Backfill { return b.failed(why) }, nil
	}
	unchanged := func() *rule {
		if r := e.current.Load().rules[name]; r != nil && r.broken == nil && slices.Equal(r.digest(), b.Rule) {
			return r
		}
		return nil
	}
	r := unchanged()
	if r == nil { // this node may not have the rule yet
		if !e.env.Store.Sync(ctx) {
			return nil, nil
		}
		e.Refresh()
		if r = unchanged(); r == nil {
			return fail("the rule was changed, disabled or deleted, or node " + e.env.Node + " does not have it")
		}
	}
	if why := r.busySink(); why != "" && why == b.Paused {
		return nil, nil
	}
	batch, err := e.env.Engine.Streams().Read(ctx, stream, engine.StreamQuery{
		Filters: r.statement.Filters, From: b.Offset, To: b.End, Since: b.Since, Until: b.Until, Limit: stepMessages,
	})
	if err != nil {
		return nil, err
	}
	if b.Offset > 0 && batch.Removed > b.Removed && batch.Removed >= b.Offset {
		return fail("the stream has removed messages that the backfill had not reached")
	}
	b.Removed = batch.Removed
	inputs := e.evaluateRecorded(r, Place{Stream: stream, StreamID: batch.ID}, batch.Messages)
	return func(d *engine.Derivation) Backfill {
		b.Paused = ""
		for _, in := range inputs {
			if !b.queue(d, r, in) {
				return b
			}
		}
		if len(inputs) == len(batch.Messages) {
			b.Offset, b.Queued = max(b.Offset, batch.Next), 0
			if batch.End {
				b.State = BackfillDone
			}
		}
		return b
	}, nil
}

// busySink says why a backfill of the rule must wait, or returns "".
func (r *rule) busySink() string {
	for _, a := range r.actions {
		if a.sink != nil && a.sink.HalfFull() {
			return "the queue of sink " + a.Sink + " is more than half full"
		}
	}
	return ""
}

// recordedInput is a message of a stream, with the result of a statement.
type recordedInput struct {
	execution
	offset uint64
	rows   []rulesql.Value
	err    error
}

// evaluateRecorded runs the statement on the first messages, up to the limits of a step.
func (e *Engine) evaluateRecorded(r *rule, place Place, messages []engine.StreamMessage) (inputs []*recordedInput) {
	for rows, end := 0, time.Now().Add(stepTime); len(inputs) < len(messages) && rows < stepRows && time.Now().Before(end); {
		m := &messages[len(inputs)]
		in := &recordedInput{offset: m.Offset}
		place.Offset = m.Offset
		in.setRecorded(e, r, &m.Message, place)
		in.rows, in.err = in.evaluator.Run(r.statement)
		inputs, rows = append(inputs, in), rows+len(in.rows)
	}
	return inputs
}

// setRecorded prepares the execution for running r on a message of a stream.
func (x *execution) setRecorded(e *Engine, r *rule, m *engine.Message, place Place) {
	x.input = input{e: e, event: rulesql.MessagePublish, at: m.At, client: publisherOf(m), conn: noConnection, m: m, rule: r.Name, recorded: true, place: place}
	x.evaluator.Reset(&x.input)
	x.evaluator.UndefinedAsText = r.UndefinedAsText
}

// queue puts the rows of an input into the sinks, and moves the position past them. It returns false if the backfill has
// to pause. The position can then be in the middle of the input's rows.
func (b *Backfill) queue(d *engine.Derivation, r *rule, in *recordedInput) bool {
	if b.Offset != in.offset {
		b.Offset, b.Queued = in.offset, 0
	}
	if errors.Is(in.err, rulesql.ErrUnavailable) {
		b.Paused = "the statement cannot run at present"
		return false
	}
	if errors.Is(in.err, ErrBirthsPending) {
		b.Paused = "the stream is being searched for Sparkplug births"
		return false
	}
	failure, n := in.err, 0
	for i, value := range in.rows {
		for _, a := range r.actions {
			if a.sink == nil {
				continue
			}
			if n++; n <= b.Queued {
				continue
			}
			if b.Paused = r.busySink(); b.Paused != "" {
				return false
			}
			switch err := a.sink.PutRecorded(in.sinkRow(r, a, rulesql.Row{Value: value, UndefinedAsText: r.UndefinedAsText}, i, len(in.rows)), d); {
			case err == nil:
				b.Rows++
			case lacksRoom(err):
				b.Paused = fmt.Sprintf("%s: %v", a, err)
				return false
			case err != sink.ErrLoop:
				failure = fmt.Errorf("%s: %w", a, err)
			}
			b.Queued++
		}
	}
	if failure != nil {
		b.Failed++
		b.LastFailure = fmt.Sprintf("offset %d: %.300s", in.offset, failure)
		in.report(r, failure)
	} else if in.undecoded != "" {
		b.Failed++
		b.LastFailure = fmt.Sprintf("offset %d: the rows were written, but %.300s", in.offset, in.undecoded)
	}
	b.Offset, b.Queued, b.Matched, b.Reached = in.offset+1, 0, b.Matched+1, in.at.UTC()
	return true
}
