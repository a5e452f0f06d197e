package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/streamscan"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file takes a request to the home of its stream. The registry names a home only in a claim, so a node finds it by asking
// all others, and remembers the answer until it turns out to be wrong.

// The operations of a streamRequest.
const (
	opList     = "list" // has no name
	opFind     = "find"
	opInfo     = "info"
	opEnsure   = "ensure"
	opRead     = "read"
	opPurge    = "purge"
	opDelete   = "delete"
	opBookmark = "bookmark"
	opGap      = "gap"  // the caller has dropped messages for the stream; without a name, for any stream
	opIdle     = "idle" // see Streams.AnnounceIdle; has no name
)

// streamRequest is a call to a stream's home. Between nodes it is JSON, after the byte requestStream.
type streamRequest struct {
	Op     string           `json:"op"`
	Name   string           `json:"name,omitempty"`
	Query  streamscan.Query `json:"query,omitzero"`
	Before uint64           `json:"before,omitempty"`
	Key    string           `json:"key,omitempty"`
	Old    string           `json:"old,omitempty"`
	Value  string           `json:"value,omitempty"`
	From   string           `json:"from,omitempty"` // the caller of opIdle
	Idle   bool             `json:"idle,omitempty"`
}

// streamAnswer is the result of a streamRequest. Between nodes it is a field with JSON, followed by data.
type streamAnswer struct {
	Error  string           `json:"error,omitempty"`
	Kind   string           `json:"kind,omitempty"` // of the error; a key of streamErrors
	Info   StreamInfo       `json:"info,omitzero"`
	List   []StreamInfo     `json:"list,omitempty"`
	Batch  streamscan.Batch `json:"batch,omitzero"`
	Purged int64            `json:"purged,omitempty"`
	Gaps   []uint64         `json:"gaps,omitempty"` // see StreamBatch.gaps
	Open   bool             `json:"open,omitempty"` // with List: the node is a candidate for new streams

	from string // the node that has answered
	data []byte // the messages of Batch
}

// streamErrors are the errors that keep their identity between nodes.
var streamErrors = map[string]error{
	"absent": ErrNoStream, "unavailable": ErrStreamUnavailable, "changed": ErrBookmarkChanged, "quota": ErrQuota, "store": ErrStore,
}

var (
	errStreamMoving     = fmt.Errorf("%w: it is moving to another node", ErrStreamUnavailable)
	errStreamNotCreated = fmt.Errorf("%w: it has not been created yet", ErrStreamUnavailable)
	errStreamHomeDown   = fmt.Errorf("%w: a node that may have it is down", ErrStreamUnavailable)
)

// remoteError is an error from another node.
type remoteError struct {
	text string
	kind error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.kind }

const (
	streamRetry       = 50 * time.Millisecond // the pause before an unavailable stream is asked again
	streamCallTimeout = 4 * time.Second       // for a read, in addition to its Wait
)

// call has the stream's home answer r. It retries for the given time while the stream is unavailable.
func (t *streamTable) call(ctx context.Context, r *streamRequest, timeout time.Duration) (streamAnswer, error) {
	for began := time.Now(); ; {
		answer, err := t.callOnce(ctx, r)
		if errors.Is(err, ErrNoStream) && t.definition(r.Name) != nil {
			err = errStreamNotCreated
		}
		if !errors.Is(err, ErrStreamUnavailable) || time.Since(began) >= timeout || !periodic.Sleep(ctx, streamRetry) {
			return answer, err
		}
	}
}

func (t *streamTable) callOnce(ctx context.Context, r *streamRequest) (streamAnswer, error) {
	if s := t.e.homed(streamPrefix + r.Name); s != nil && !s.isUncommitted() {
		return t.serve(ctx, r)
	}
	l := t.locatorOf(r.Name)
	home, err := l.find(ctx)
	if err != nil {
		return streamAnswer{}, err
	}
	answer, err := t.ask(ctx, home, r)
	if errors.Is(err, ErrNoStream) {
		err = errStreamMoving // or it has been deleted, which the next search finds out
	}
	if errors.Is(err, ErrStreamUnavailable) {
		l.forget(home)
	}
	return answer, err
}

// A locator remembers the home of a stream. Many readers lose a home at the same moment, and share one search.
type locator struct {
	t         *streamTable
	name      string
	searching chan struct{} // has an element during a search

	// Guarded by streamTable.mu.
	home       string
	err        error // why the last search has failed
	searchedAt time.Time
}

// locatorOf returns the locator of a stream. Only those of defined streams are kept, because callers can ask for any name.
func (t *streamTable) locatorOf(name string) *locator {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.locators[name]
	if l == nil {
		l = &locator{t: t, name: name, searching: make(chan struct{}, 1)}
		if t.definition(name) != nil {
			t.locators[name] = l
		}
	}
	return l
}

// known returns the result of the last search if it is still valid, or "" and nil.
func (l *locator) known() (string, error) {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	if l.home == "" && time.Since(l.searchedAt) < streamRetry {
		return "", l.err
	}
	return l.home, nil
}

func (l *locator) forget(home string) {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	if l.home == home {
		l.home = ""
	}
}

func (l *locator) find(ctx context.Context) (home string, err error) {
	if home, err = l.known(); home != "" || err != nil {
		return home, err
	}
	select {
	case l.searching <- struct{}{}:
		defer func() { <-l.searching }()
	case <-ctx.Done():
		return "", errStreamHomeDown
	}
	if home, err = l.known(); home != "" || err != nil {
		return home, err
	}
	home, err = l.t.search(ctx, l.name)
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	l.home, l.err, l.searchedAt = home, err, time.Now()
	return home, err
}

// search returns the other node that has a stream. The error is ErrNoStream only if every node has said that it neither has the
// stream nor takes part in its move.
func (t *streamTable) search(ctx context.Context, name string) (home string, err error) {
	r := &streamRequest{Op: opFind, Name: name}
	for answer, failure := range t.askPeers(ctx, r) {
		if failure == nil {
			return answer.from, nil
		}
		if !errors.Is(failure, ErrNoStream) {
			err = failure
		}
	}
	_, here := t.serve(ctx, r)
	return "", cmp.Or(err, here, errStreamMoving)
}

// askPeers sends r to all other nodes at once, and yields their answers as they arrive.
func (t *streamTable) askPeers(ctx context.Context, r *streamRequest) iter.Seq2[streamAnswer, error] {
	return func(yield func(streamAnswer, error) bool) {
		type result struct {
			answer streamAnswer
			err    error
		}
		links := slices.DeleteFunc(t.e.links.sessions(), (*Session).isSpareLink) // such a node has no streams
		results := make(chan result, len(links))
		for _, l := range links {
			started := t.e.workers.start(func() {
				answer, err := t.ask(ctx, strings.TrimPrefix(l.clientID, LinkPrefix), r)
				results <- result{answer, err}
			})
			if !started {
				results <- result{err: errStreamHomeDown}
			}
		}
		for range links {
			if x := <-results; !yield(x.answer, x.err) {
				return
			}
		}
	}
}

// ask sends r to another node.
func (t *streamTable) ask(ctx context.Context, node string, r *streamRequest) (answer streamAnswer, err error) {
	if r.Op == opRead || r.Op == opFind || r.Op == opList || r.Op == opGap || r.Op == opIdle {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, streamCallTimeout+r.Query.Wait)
		defer cancel()
	}
	request, err := json.Marshal(r)
	if err != nil {
		return answer, err
	}
	data, err := t.e.callNode(ctx, node, append([]byte{requestStream}, request...))
	if errors.Is(err, errOriginDown) {
		return answer, errStreamHomeDown
	} else if err != nil {
		return answer, fmt.Errorf("%w: node %s does not answer: %w", ErrStreamUnavailable, node, err)
	}
	c := pagefile.Fields{Rest: data}
	if err := json.Unmarshal(c.Field(), &answer); err != nil {
		return streamAnswer{}, fmt.Errorf("answer of node %s: %w", node, err)
	}
	if answer.Error != "" {
		return streamAnswer{}, &remoteError{answer.Error, streamErrors[answer.Kind]}
	}
	answer.from, answer.data = node, c.Rest
	return answer, nil
}

// servePeer answers the encoded request of another node.
func (t *streamTable) servePeer(ctx context.Context, request []byte) ([]byte, error) {
	var r streamRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, fmt.Errorf("request for a stream: %w", err)
	}
	answer, err := t.serve(ctx, &r)
	if err != nil {
		answer = streamAnswer{Error: err.Error()}
		for kind, known := range streamErrors {
			if errors.Is(err, known) {
				answer.Kind = kind
			}
		}
	}
	head, err := json.Marshal(&answer)
	return append(pagefile.AppendField(nil, head), answer.data...), err
}

// serve answers r for the streams of this engine.
func (t *streamTable) serve(ctx context.Context, r *streamRequest) (answer streamAnswer, err error) {
	e := t.e
	s := e.homed(streamPrefix + r.Name)
	switch {
	case r.Op == opList:
		return streamAnswer{List: e.Streams().Local(), Open: t.isOpen()}, nil
	case r.Op == opGap:
		t.handleGapReport(r.Name)
		return answer, nil
	case r.Op == opIdle:
		if l := e.links.sessionOf(r.From); l != nil {
			l.link.idle.Store(r.Idle)
		}
		return answer, nil
	case s == nil && e.moves.movedTo(streamPrefix+r.Name) == "":
		return answer, ErrNoStream
	case s == nil || !s.hasArrived():
		return answer, errStreamMoving
	}
	switch r.Op {
	case opFind:
	case opInfo:
		answer.Info = s.describeStream()
	case opEnsure:
		answer.Info, err = s.ensureRecording(ctx)
	case opRead:
		answer.Batch, answer.data, err = t.scans.readStream(ctx, s, &r.Query)
		if !r.Query.Backward {
			answer.Gaps = s.gapsBetween(r.Query.From, answer.Batch.Next)
		}
	case opPurge:
		answer.Purged, err = s.trimStream(ctx, streamLimit{before: r.Before})
		if err == nil {
			err = e.streams.commit(ctx)
		}
	case opDelete:
		err = s.deleteStream(ctx)
	case opBookmark:
		err = s.changeBookmark(ctx, r.Key, r.Old, func(*Derivation) string { return r.Value })
		if errors.Is(err, ErrBookmarkChanged) && s.describeStream().Bookmarks[r.Key] == r.Value { // the request is a retry
			err = e.streams.commit(ctx)
		}
	default:
		err = fmt.Errorf("request for a stream: unknown operation %.20q", r.Op)
	}
	return answer, err
}

// commit waits until the store has committed all earlier changes.
func (t *streamTable) commit(ctx context.Context) error {
	if err := t.e.await(ctx, t.e.durable.store.Staged()); err != nil {
		return fmt.Errorf("%w: wait for the message store: %w", ErrStreamUnavailable, err)
	}
	return nil
}
