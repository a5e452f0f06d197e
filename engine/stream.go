package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A stream is a hidden persistent session that never consumes its queue. design/STREAMS.md explains the design; read it before you
// change these files.
//
// This file has the API and a stream's ID. stream_call.go finds a stream's home, where stream_home.go keeps it, and stream_read.go
// reads it. stream_cluster.go chooses that home, and stream_gap.go marks where messages may be missing.
// stream_replay.go, stream_reader.go and stream_tail.go deliver it to subscribers.

// The limits of streams.
const (
	MaxStreams       = 100
	MaxStreamFilters = 100    // of one stream
	MaxStreamReaders = 50_000 // replay subscriptions on one node

	maxStreamName   = 64
	maxBookmarks    = 100 // of one stream
	maxBookmarkSize = 8 << 10
)

// Errors that the methods of [Streams] wrap.
var (
	ErrNoStream          = errors.New("the stream does not exist")
	ErrStreamUnavailable = errors.New("the stream is unavailable")
	ErrStreamOverlap     = errors.New("the filters of two streams overlap")
	ErrBookmarkChanged   = errors.New("the bookmark has changed")
)

// StreamDefinition says which messages a stream records, and how many of them it keeps.
type StreamDefinition struct {
	Name     string // 1 to 64 letters, digits, underscores or hyphens
	Filters  []string
	MaxAge   time.Duration // 0 means no limit
	MaxBytes int64         // of topics, payloads and properties; 0 means no limit
	NoReplay bool          // clients cannot read the stream; [Streams.Read] still can
}

// CheckStreams validates a complete set of definitions. The error wraps [ErrStreamOverlap] or [ErrBadSetting].
func CheckStreams(all []StreamDefinition) error {
	if len(all) > MaxStreams {
		return fmt.Errorf("%w: there can be at most %d streams", ErrBadSetting, MaxStreams)
	}
	for i := range all {
		d := &all[i]
		if problem := d.problem(); problem != "" {
			return fmt.Errorf("%w: stream %.70q: %s", ErrBadSetting, d.Name, problem)
		}
		for _, other := range all[:i] {
			if other.Name == d.Name {
				return fmt.Errorf("%w: stream %q is defined twice", ErrBadSetting, d.Name)
			}
			for _, f := range d.Filters {
				if j := slices.IndexFunc(other.Filters, func(g string) bool { return topic.Collide(f, g) }); j >= 0 {
					return fmt.Errorf("%w: %.80q of stream %q and %.80q of stream %q", ErrStreamOverlap, f, d.Name, other.Filters[j], other.Name)
				}
			}
		}
	}
	return nil
}

// problem says why d is invalid, or returns "".
func (d *StreamDefinition) problem() string {
	const nameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"
	switch {
	case d.Name == "" || len(d.Name) > maxStreamName || strings.Trim(d.Name, nameCharacters) != "":
		return fmt.Sprintf("the name must have 1 to %d letters, digits, underscores or hyphens", maxStreamName)
	case len(d.Filters) == 0 || len(d.Filters) > MaxStreamFilters:
		return fmt.Sprintf("it must have 1 to %d topic filters", MaxStreamFilters)
	case d.MaxAge < 0 || d.MaxBytes < 0:
		return "its limits must not be negative"
	}
	for _, f := range d.Filters {
		if !topic.ValidFilter(f) || !packet.ValidText(f) || len(f) > packet.MaxString {
			return fmt.Sprintf("%.80q is not a valid topic filter", f)
		}
		if f[0] == '$' && !strings.HasPrefix(f, topic.TenantPrefix) {
			return fmt.Sprintf("the filter %.80q must not start with $, except for $tenant/", f)
		}
	}
	return ""
}

// sortedFilters returns the filters of d as a stream reports them.
func (d *StreamDefinition) sortedFilters() []string {
	return slices.Compact(slices.Sorted(slices.Values(d.Filters)))
}

// Streams records the messages of some topics, and reads them again. Clients read them by subscribing to
// $replay/START/FILTER. The methods are safe for concurrent use, and work on any node of a cluster, whose registry must
// be a [PageHomes].
type Streams struct{ t *streamTable }

// Streams returns the engine's Streams.
func (e *Engine) Streams() Streams { return Streams{&e.streams} }

// streamTable is the engine's state around streams. Without streams it has no goroutine and no timer.
//
// mu guards the maps and total, which is the sum of readers. A stream has at most one tail. A caller may hold Session.subMu and
// tail.mu, and only ledger.mu is taken under mu.
type streamTable struct {
	e           *Engine
	definitions atomic.Pointer[[]StreamDefinition] // nil until Define is called
	timer       timer
	tending     atomic.Bool  // tend is running
	creating    atomic.Bool  // createMissing is running
	reporting   atomic.Bool  // reportUnsent is running
	checkAt     atomic.Int64 // when createMissing is due
	scans       scanner
	failureLog  loglimit.Limiter
	gapLog      loglimit.Limiter

	mu       sync.Mutex
	locators map[string]*locator
	tails    map[string]*tail
	readers  map[readerKey]int64 // replay subscriptions
	total    int                 // of readers
	gaps     map[string]int64    // by stream
	unsent   map[unsentKey]bool  // what reportUnsent has to report
	ceded    map[string]int64    // by stream: since when this node has left its creation to another
}

func (t *streamTable) init(e *Engine) {
	t.e, t.timer.Owner = e, t
	t.scans = newScanCache(e)
	t.locators, t.tails, t.readers, t.gaps = map[string]*locator{}, map[string]*tail{}, map[readerKey]int64{}, map[string]int64{}
	t.unsent, t.ceded = map[unsentKey]bool{}, map[string]int64{}
}

// Define replaces this node's definitions. It does not block. In the background, the node creates the streams that no
// node has, and applies the definitions to the streams that it is the home of. A stream without a definition stops recording
// and keeps its messages. Until the first call, restored streams record as before.
//
// All nodes of a cluster need the same definitions, and a node must not get any before it has joined. The engine needs a
// [PageStore].
func (k Streams) Define(all []StreamDefinition) error {
	t := k.t
	if err := CheckStreams(all); err != nil {
		return err
	}
	if len(all) > 0 && t.e.pager.store == nil {
		return fmt.Errorf("%w: streams need a store with page files", ErrBadSetting)
	}
	t.definitions.Store(new(cloneDefinitions(all)))
	t.checkAt.Store(0)
	t.fire(nil)
	t.e.scheduler.Notify()
	return nil
}

// Definitions returns the definitions of the last call to [Streams.Define].
func (k Streams) Definitions() []StreamDefinition { return cloneDefinitions(k.t.defined()) }

func cloneDefinitions(all []StreamDefinition) []StreamDefinition {
	all = slices.Clone(all)
	for i := range all {
		all[i].Filters = slices.Clone(all[i].Filters)
	}
	return all
}

func (t *streamTable) defined() []StreamDefinition {
	if all := t.definitions.Load(); all != nil {
		return *all
	}
	return nil
}

// definition returns the named definition, or nil.
func (t *streamTable) definition(name string) *StreamDefinition {
	all := t.defined()
	if i := slices.IndexFunc(all, func(d StreamDefinition) bool { return d.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// Covering returns the stream that has a filter which matches every topic that the given filter matches.
func (k Streams) Covering(filter string) (name string, ok bool) {
	if !topic.ValidFilter(filter) {
		return "", false
	}
	for _, d := range k.t.defined() {
		if slices.ContainsFunc(d.Filters, func(f string) bool { return topic.Includes(f, filter) }) {
			return d.Name, true
		}
	}
	return "", false
}

// AllowsReplay reports whether the named stream is defined, and clients may read it.
func (k Streams) AllowsReplay(name string) bool {
	d := k.t.definition(name)
	return d != nil && !d.NoReplay
}

// StreamInfo describes a stream.
type StreamInfo struct {
	Name    string
	ID      string   // random, and new if the stream is deleted and created again, or restored from a backup
	Home    string   // ID of the engine that has the stream; "" without a registry
	Filters []string // what it records now, sorted; empty if it has stopped

	Messages, Bytes         int64
	FirstOffset, LastOffset uint64    // 0 if it is empty
	Oldest, Newest          time.Time // the range of Message.At; zero if it is empty
	Bookmarks               map[string]string
	Gaps                    []uint64 `json:",omitempty"` // ascending; messages may be missing just before each of these offsets
	Dropped                 int64    `json:",omitempty"` // messages that its home had no room for, since that started
}

// Ensure waits until the named stream exists and records the filters of this node's definition, that is persisted, and all
// running nodes send it their messages.
func (k Streams) Ensure(ctx context.Context, name string) (StreamInfo, error) {
	for {
		d := k.t.definition(name)
		if d == nil {
			return StreamInfo{}, ErrNoStream
		}
		err := k.t.create(ctx, name)
		var answer streamAnswer
		if err == nil {
			answer, err = k.t.call(ctx, &streamRequest{Op: opEnsure, Name: name}, 0)
		}
		if err == nil && slices.Equal(answer.Info.Filters, d.sortedFilters()) {
			return answer.Info, nil
		}
		if err == nil {
			err = fmt.Errorf("%w: its home node has a different definition", ErrStreamUnavailable)
		}
		if !periodic.Sleep(ctx, streamRetry) {
			return StreamInfo{}, err
		}
	}
}

// Local describes the streams that this engine is the home of, sorted by name. It does not block.
func (k Streams) Local() (all []StreamInfo) {
	for _, s := range k.t.e.streams.sessions() {
		if !s.isUncommitted() {
			all = append(all, s.describeStream())
		}
	}
	return all
}

// Info describes the named stream.
func (k Streams) Info(ctx context.Context, name string) (StreamInfo, error) {
	answer, err := k.t.call(ctx, &streamRequest{Op: opInfo, Name: name}, moveWait)
	return answer.Info, err
}

// List describes the streams of all nodes, sorted by name. If a node does not answer, the error wraps
// [ErrStreamUnavailable], and the result has the streams of the others.
func (k Streams) List(ctx context.Context) (all []StreamInfo, err error) {
	all = k.Local()
	for answer, failure := range k.t.askPeers(ctx, &streamRequest{Op: opList}) {
		all, err = append(all, answer.List...), cmp.Or(err, failure)
	}
	slices.SortStableFunc(all, func(a, b StreamInfo) int { return strings.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, func(a, b StreamInfo) bool { return a.Name == b.Name }), err // a stream may have moved meanwhile
}

// StreamReaders counts the replay subscriptions of a stream on one node.
type StreamReaders struct {
	Readers int64
	Gaps    int64 // how often the stream may have missed messages, or has removed some that a reader had not reached
}

// Readers returns this node's counts, by stream.
func (k Streams) Readers() map[string]StreamReaders {
	t := k.t
	all := map[string]StreamReaders{}
	t.mu.Lock()
	for name, n := range t.gaps {
		all[name] = StreamReaders{Gaps: n}
	}
	readers := maps.Clone(t.readers)
	t.mu.Unlock()
	for key, n := range readers {
		if name, defined := t.streamOf(key); defined {
			all[name] = StreamReaders{all[name].Readers + n, all[name].Gaps}
		}
	}
	return all
}

// Purge removes the messages whose offset is below before, and returns their number once that is persisted.
func (k Streams) Purge(ctx context.Context, name string, before uint64) (removed int64, err error) {
	answer, err := k.t.call(ctx, &streamRequest{Op: opPurge, Name: name, Before: before}, moveWait)
	return answer.Purged, err
}

// Delete removes a stream with its messages. If any node still has its definition, it is created again, empty.
func (k Streams) Delete(ctx context.Context, name string) error {
	_, err := k.t.call(ctx, &streamRequest{Op: opDelete, Name: name}, moveWait)
	return err
}

// StreamQuery selects messages of a stream.
type StreamQuery struct {
	Filters      []string  // none means all topics
	From, To     uint64    // offsets; To is exclusive, and 0 means the end
	Since, Until time.Time // compared with Message.At; Until is exclusive, and zero means no limit
	Backward     bool      // the newest message comes first
	Limit        int       // of messages; 0 means no limit
	// MaxBytes is the memory at which the batch gets no further message. The default is 256 KiB, and the maximum 4 MiB.
	MaxBytes   int
	MaxPayload int // if it is above 0, longer payloads are cut
	// Wait is how long a forward read that finds no message up to the end waits for a new one. The maximum is 5 seconds.
	Wait time.Duration
}

// StreamMessage is a recorded message.
type StreamMessage struct {
	Offset uint64
	Size   int // of the whole payload
	Message
}

// StreamBatch is the result of [Streams.Read].
type StreamBatch struct {
	ID string // see StreamInfo.ID
	// Messages can be empty although more follow, because a read does a limited amount of work.
	Messages []StreamMessage
	Next     uint64   // the From of the next query, or its To if it is Backward
	End      bool     // the range has no further messages at present
	Removed  uint64   // the highest offset that has been removed by a limit, a purge or damage
	Gaps     []uint64 // the entries of StreamInfo.Gaps that a forward read has passed

	end uint64 // the stream's committed offsets are below this
}

// Read returns the next messages that match q. They belong to the caller. It returns only committed messages, and none
// that has expired.
func (k Streams) Read(ctx context.Context, name string, q StreamQuery) (StreamBatch, error) {
	return k.t.read(ctx, name, &q, moveWait)
}

// read is Read, which retries for the given time while the stream is unavailable.
func (t *streamTable) read(ctx context.Context, name string, q *StreamQuery, timeout time.Duration) (StreamBatch, error) {
	return t.readInto(ctx, nil, name, q, timeout)
}

// readInto is like read, but the messages of the batch overwrite spare if that has the capacity.
func (t *streamTable) readInto(ctx context.Context, spare []StreamMessage, name string, q *StreamQuery, timeout time.Duration) (StreamBatch, error) {
	for _, f := range q.Filters {
		if !topic.ValidFilter(f) || !utf8.ValidString(f) {
			return StreamBatch{}, fmt.Errorf("filter %.80q: %w", f, ErrBadTopic)
		}
	}
	answer, err := t.call(ctx, &streamRequest{Op: opRead, Name: name, Query: newWireQuery(q)}, timeout)
	if err != nil {
		return StreamBatch{}, err
	}
	x := answer.Batch
	messages, err := readStreamMessages(spare, answer.data, x.Count)
	return StreamBatch{ID: x.ID, Messages: messages, Next: x.Next, End: x.End, Removed: x.Removed, end: x.StreamEnd, Gaps: answer.Gaps}, err
}

// SetBookmark changes a bookmark from old to value, and waits until that is persisted. A bookmark is a text of up to 8 KiB that is
// stored with a stream and moves with it. "" stands for a bookmark that does not exist. The error is [ErrBookmarkChanged] if it has
// another value.
func (k Streams) SetBookmark(ctx context.Context, name, key, old, value string) error {
	if err := checkBookmark(key, value); err != nil {
		return err
	}
	_, err := k.t.call(ctx, &streamRequest{Op: opBookmark, Name: name, Key: key, Old: old, Value: value}, moveWait)
	return err
}

// Advance is [Streams.SetBookmark] for a stream of [Streams.Local] and the value that work returns. That value and the messages of
// work's calls to [Derivation.Put] are persisted in one step, so neither a crash nor a move repeats or loses those messages. work is
// not called if the bookmark has changed, or if the stream is about to move.
func (k Streams) Advance(ctx context.Context, name, key, old string, work func(d *Derivation) (value string)) error {
	s := k.t.e.homed(streamPrefix + name)
	if s == nil {
		return errStreamMoving
	}
	return s.changeBookmark(ctx, key, old, work)
}

func checkBookmark(key, value string) error {
	if len(key)+len(value) > maxBookmarkSize || !utf8.ValidString(key) || !utf8.ValidString(value) {
		return fmt.Errorf("%w: a bookmark must be UTF-8 text of at most %d bytes", ErrBadSetting, maxBookmarkSize)
	}
	return nil
}

// The ID of a stream tells a reader whether its offset still applies.
//
// An ID is a random origin, followed by one branch for each restore: ORIGIN.RANDOM-START.RANDOM-START. START is the first offset after
// that restore. Two streams with the same origin have the same messages up to the first branch that they do not share.

// maxStreamBranches limits the length of an ID. The oldest branches give way.
const maxStreamBranches = 8

func newStreamID() string { return rand.Text()[:12] }

// originOf returns the part of a stream's ID that a restore keeps.
func originOf(id string) string {
	origin, _, _ := strings.Cut(id, ".")
	return origin
}

func branchesOf(id string) []string { return strings.Split(id, ".")[1:] }

// startOfBranch returns the first offset of a branch. Stored streams can have branches that do not state it.
func startOfBranch(branch string) (offset uint64, isKnown bool) {
	_, number, _ := strings.Cut(branch, "-")
	offset, err := strconv.ParseUint(number, 10, 64)
	return offset, err == nil
}

// branchStream separates a stream that a backup restores from the original, which may have continued. It gets a new ID with the
// same origin, so that programs notice, and the readers from the backup keep their positions. Its next offsets also grow with its
// age, so that they rarely repeat those of the original or of an earlier restore. now is the wall time.
func branchStream(x *StoredSession, now int64) {
	age := min(max(time.Duration(now-x.CreatedAt), 0), 10*365*24*time.Hour)
	x.Seq += moveSeqGap + uint64(age.Microseconds())
	note := &newStream(x.Username).streamNote
	branches := append(branchesOf(note.ID), newStreamID()+"-"+strconv.FormatUint(x.Seq+1, 10))
	note.ID = originOf(note.ID) + "." + strings.Join(branches[max(len(branches)-maxStreamBranches, 0):], ".")
	note.addGap(x.Seq + 1) // the messages since the backup
	x.CreatedAt, x.Username = now, note.encode()
}

// Resume checks the position of a reader that continues at offset in the stream with the given ID, which is "" if the reader does not
// know it. b is the result of a forward read. If the position does not apply to b's stream, the reader may have missed messages, and at is
// the offset from which they are new to it.
func (b *StreamBatch) Resume(id string, offset uint64) (at uint64, applies bool) {
	isBeyondEnd := offset > b.end
	if !isBeyondEnd && (id == "" || id == b.ID) {
		return offset, true
	}
	// unseen are the restores that have happened since the reader's last message.
	unseen := branchesOf(b.ID)
	switch {
	case id == "" && len(unseen) > 0: // the latest one explains the offset
		unseen = unseen[len(unseen)-1:]
	case originOf(id) != originOf(b.ID): // the stream was created again
		return 0, false
	default:
		seen := branchesOf(id)
		unseen = slices.DeleteFunc(unseen, func(branch string) bool { return slices.Contains(seen, branch) })
	}
	// The original may have gone past the start of a branch, because each of its moves has skipped many offsets.
	if len(unseen) > 0 {
		if start, isKnown := startOfBranch(unseen[0]); isKnown {
			offset = min(offset, start)
		} else if isBeyondEnd { // repeating messages is safer than skipping them
			offset = 0
		}
	}
	return min(offset, b.end), false
}
