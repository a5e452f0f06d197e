package raftstore

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// ErrStreamsChanged means that another change of the streams came first. Nothing has changed.
var ErrStreamsChanged = errors.New("the streams were changed at the same time")

// Stream is the definition of a stream of recorded messages. The store does not interpret it.
type Stream struct {
	Name    string   `json:"name"`
	Filters []string `json:"filters"`
	MaxAge  string   `json:"max_age"`
	MaxSize string   `json:"max_size"`

	NoReplay bool `json:"no_replay,omitempty"`
}

// maxStreamText is the largest total size of a stream's fields, in bytes.
const maxStreamText = 256 << 10

type streamTable struct {
	version uint64 // counts the changes; 0 if the log has had no command for streams
	byName  tree.Map[Stream]
}

// changeStream is the body of cmdChangeStream. Whether a definition is valid depends on all others, so the command applies
// only to the version of the table that the proposer has checked.
type changeStream struct {
	Version uint64 `json:"version"`
	Stream  Stream `json:"stream"`
	Delete  bool   `json:"delete,omitempty"`
}

// Streams returns the stored definitions of streams, sorted by name.
func (v View) Streams() []Stream { return all(v.s.streams.byName) }

// Stream returns the stored definition of a stream.
func (v View) Stream(name string) (Stream, bool) { return tree.Get(v.s.streams.byName, name) }

// PutStream stores a definition, unless the streams have changed since the view checked. Errors: [ErrStreamsChanged],
// [ErrInvalid].
func (s *Store) PutStream(ctx context.Context, checked View, def Stream) error {
	size := len(def.MaxAge) + len(def.MaxSize)
	for _, f := range def.Filters {
		size += len(f)
	}
	if size > maxStreamText {
		return invalid("the filters of a stream may have at most %d bytes in total", maxStreamText)
	}
	return s.changeStream(ctx, changeStream{Version: checked.s.streams.version, Stream: def})
}

// DeleteStream deletes a definition. Its errors are those of [Store.PutStream].
func (s *Store) DeleteStream(ctx context.Context, checked View, name string) error {
	return s.changeStream(ctx, changeStream{Version: checked.s.streams.version, Stream: Stream{Name: name}, Delete: true})
}

func (s *Store) changeStream(ctx context.Context, c changeStream) error {
	if err := checkName("name", c.Stream.Name, maxName); err != nil {
		return err
	}
	err := s.do(ctx, cmdChangeStream, c)
	if errors.Is(err, ErrExists) {
		return ErrStreamsChanged
	}
	return err
}

func (t *streamTable) apply(c *changeStream) (outcome, changes) {
	if c.Version != t.version {
		return exists, 0
	}
	t.version++
	if c.Delete {
		t.byName = tree.Delete(t.byName, c.Stream.Name)
	} else {
		t.byName = tree.Put(t.byName, c.Stream.Name, c.Stream)
	}
	return done, changed(Streams)
}

func (t *streamTable) write(w *streamWriter) {
	if t.version > 0 {
		w.record(recStreamsVersion, t.version)
	}
	tree.Walk(t.byName, 0, func(_ string, def Stream) bool { return w.record(recStream, def) })
}

func (t *streamTable) read(r record, j []byte) error {
	if r == recStreamsVersion {
		return readInto(j, func(version uint64) { t.version = version })
	}
	return readInto(j, func(def Stream) { t.byName = tree.Put(t.byName, def.Name, def) })
}

// localizeStreams gives the streams of a backup a version that no concurrent change has checked.
func (s *Store) localizeStreams(st *state) {
	now := s.fsm.view().streams.version
	if now == 0 && tree.Len(st.streams.byName) == 0 {
		st.streams.version = 0
		return
	}
	st.streams.version = now + requestsAhead
}
