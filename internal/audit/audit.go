// Package audit connects the code that carries out a management request with the HTTP middleware that records it. The
// middleware puts a [Note] into the request's context. The code below it describes its change with [Target] and [Change],
// which do nothing if the request is not recorded.
package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

type noteKey struct{}

// Details are what the code that carries out a request has reported about it.
type Details struct {
	Actor         caller.Actor // set by logins, whose caller is unknown beforehand
	Target        string
	Summary       string // takes precedence over Target
	DryRun        bool
	Before, After json.RawMessage // masked
	Err           error
}

// Note collects the details of one request. It is safe for concurrent use.
type Note struct {
	mu      sync.Mutex
	details Details
	job     *job // nil unless the request has started one
}

// WithNote returns a context in which the functions of this package write to the returned note.
func WithNote(ctx context.Context) (context.Context, *Note) {
	n := &Note{}
	return context.WithValue(ctx, noteKey{}, n), n
}

// Details returns what has been reported so far.
func (n *Note) Details() Details {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.details
}

func update(ctx context.Context, f func(*Details)) {
	if n, ok := ctx.Value(noteKey{}).(*Note); ok {
		n.mu.Lock()
		defer n.mu.Unlock()
		f(&n.details)
	}
}

// Recorded reports whether the request is recorded. Use it to skip work that only the audit log needs.
func Recorded(ctx context.Context) bool { return ctx.Value(noteKey{}) != nil }

// Target names what the request acts on, such as "admin user ann". The default is the request's path parameters.
func Target(ctx context.Context, target string) { update(ctx, func(d *Details) { d.Target = target }) }

// Summarize names all that a bulk request acts on, whatever its steps report with [Target]. The entry keeps [MaxValue] bytes of it.
func Summarize(ctx context.Context, targets string) {
	update(ctx, func(d *Details) { d.Summary = Truncate(targets, MaxValue) })
}

// DryRun reports that the request only checks a change.
func DryRun(ctx context.Context) { update(ctx, func(d *Details) { d.DryRun = true }) }

// Change reports the value before the request and the value that it asks for. Either is nil if there is none. The
// values are encoded as JSON at once and masked as by [MaskJSON]. A later call replaces an earlier one.
func Change(ctx context.Context, before, after any) {
	update(ctx, func(d *Details) { d.Before, d.After = encode(before), encode(after) })
}

// Fail reports that the request failed. It is needed only if the HTTP status does not say so.
func Fail(ctx context.Context, err error) { update(ctx, func(d *Details) { d.Err = err }) }

// Identify reports who tries to log in, or who has logged in.
func Identify(ctx context.Context, a caller.Actor) { update(ctx, func(d *Details) { d.Actor = a }) }

// job is work that continues after the response. Its fields are guarded by the note's mu.
type job struct {
	ended  bool
	after  json.RawMessage
	err    error
	record func(after json.RawMessage, err error)
}

// Continue reports that the request has started a background job. The request's entry has no result until the job calls
// end, with the value after and with the error if it has failed.
func Continue(ctx context.Context) (end func(after any, err error)) {
	n, ok := ctx.Value(noteKey{}).(*Note)
	if !ok {
		return func(any, error) {}
	}
	j := &job{}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.job = j
	return func(after any, err error) {
		n.mu.Lock()
		j.ended, j.after, j.err = true, encode(after), err
		record := j.record
		n.mu.Unlock()
		if record != nil {
			record(j.after, j.err)
		}
	}
}

// HasJob reports whether [Continue] has been called.
func (n *Note) HasJob() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.job != nil
}

// AfterJob arranges for record to be called when the request's job ends, or calls it now if the job has ended.
func (n *Note) AfterJob(record func(after json.RawMessage, err error)) {
	n.mu.Lock()
	j := n.job
	j.record = record
	ended := j.ended
	n.mu.Unlock()
	if ended {
		record(j.after, j.err)
	}
}

// MaxValue is the size in bytes above which a recorded value is replaced by a string with its beginning.
const MaxValue = 8 << 10

func encode(value any) json.RawMessage {
	text, err := json.Marshal(value)
	if err == nil {
		text, err = MaskJSON(text)
	}
	switch {
	case err != nil:
		return json.RawMessage(`"(the value cannot be encoded)"`)
	case string(text) == "null":
		return nil
	case len(text) > MaxValue:
		// Quoting can double the length.
		text, _ = json.Marshal(Truncate(string(text), MaxValue/2)) // a string always encodes
	}
	return text
}

// Truncate shortens text to about limit bytes of valid UTF-8, and says so at its end.
func Truncate(text string, limit int) string {
	if len(text) <= limit {
		return strings.ToValidUTF8(text, "\uFFFD")
	}
	return fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(text[:limit], ""), len(text))
}

type concludeKey struct{}

// WithConclude returns a context in which [Conclude] calls write.
func WithConclude(ctx context.Context, write func()) context.Context {
	return context.WithValue(ctx, concludeKey{}, write)
}

// Conclude writes the entry of a request now, because only a wait for other nodes remains. The followers learn from that write that the
// request's own change is committed, which raft would otherwise tell them only after a pause.
func Conclude(ctx context.Context) {
	if write, ok := ctx.Value(concludeKey{}).(func()); ok {
		write()
	}
}
