package rules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbsession"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// The retained certificates describe only the latest session of an edge node. The birth of an earlier message is in its stream. One
// pass over the stream finds the sessions of all edge nodes, and serves all later queries and backfills on this node.

const (
	indexTime     = 2 * time.Second // that one message may wait for the index, which keeps its progress
	indexLifetime = time.Hour       // after its last use
	maxIndexSize  = 64 << 20        // bytes for one stream; beyond that, the older half is forgotten
)

// ErrBirthsPending means that a recorded message may be decoded later.
var ErrBirthsPending = errors.New("the stream has not been searched for Sparkplug births up to this message yet: try again")

// Place says where a message is recorded. It is zero for a message that does not come from a stream.
type Place struct {
	Stream   string
	StreamID string // see engine.StreamInfo.ID
	Offset   uint64
}

// birthIndex has the births and the ends of all sessions at the offsets below next.
type birthIndex struct {
	used time.Time // guarded by birthIndexes.mu

	lock      chan struct{} // guards the fields below; it is held during reads of the stream
	next      uint64
	forgotten uint64                               // sessions that began below this offset have been removed
	edges     map[spbtopic.Topic][]recordedSession // each in ascending order
	size      int
}

// recordedSession has the offsets of the events of a session. 0 means that an event has not happened.
type recordedSession struct {
	spbsession.Session
	header            rulesql.SparkplugHeader
	began             int64 // in Unix milliseconds
	birth, gap, death uint64
	devices           map[string][]uint64 // their births in ascending order
	size              int
}

type birthIndexes struct {
	mu       sync.Mutex
	byStream map[string]*birthIndex // by ID
}

func (t *birthIndexes) get(id string) *birthIndex {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byStream[id] == nil {
		t.byStream[id] = &birthIndex{lock: make(chan struct{}, 1), edges: map[spbtopic.Topic][]recordedSession{}}
	}
	t.byStream[id].used = time.Now()
	return t.byStream[id]
}

func (t *birthIndexes) expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byStream, func(_ string, x *birthIndex) bool { return now.Sub(x.used) > indexLifetime })
}

// recordedBirth returns the birth for the message at a place, whose topic is t. The error is a rulesql.UnknownBirth, or wraps
// ErrBirthsPending.
func (e *Engine) recordedBirth(at Place, t spbtopic.Topic, arrived time.Time) (parsedBirth, error) {
	ctx, cancel := context.WithTimeout(context.Background(), indexTime)
	defer cancel()
	x := e.indexes.get(at.StreamID)
	select {
	case x.lock <- struct{}{}:
		defer func() { <-x.lock }()
	case <-ctx.Done():
		return parsedBirth{}, ErrBirthsPending
	}
	for x.next <= at.Offset {
		batch, err := e.readStream(ctx, at, engine.StreamQuery{From: x.next, MaxBytes: 1 << 20})
		if err != nil {
			return parsedBirth{}, err
		}
		for i := range batch.Messages {
			x.add(&batch.Messages[i])
		}
		x.next = max(x.next, batch.Next)
		for x.size > maxIndexSize {
			x.forgetOlderHalf()
		}
		if batch.End {
			break
		}
	}
	doubt, readable := spbsession.DoubtOf(e.env.Engine, t, 0)
	if !readable {
		return parsedBirth{}, errUnreadable
	}
	var outage int64 // the latest one before the message
	for _, ms := range doubt.Outages {
		if ms <= arrived.UnixMilli() {
			outage = max(outage, ms)
		}
	}
	offset, err := x.find(t, at.Offset, outage, e.current.Load().file.CheckSeq)
	if err != nil {
		return parsedBirth{}, err
	}
	return e.loadBirth(ctx, Place{at.Stream, at.StreamID, offset})
}

func (e *Engine) readStream(ctx context.Context, of Place, q engine.StreamQuery) (engine.StreamBatch, error) {
	batch, err := e.env.Engine.Streams().Read(ctx, of.Stream, q)
	switch {
	case ctx.Err() != nil, err == nil && batch.ID != of.StreamID:
		return batch, ErrBirthsPending
	case err != nil:
		return batch, fmt.Errorf("%w (%v)", ErrBirthsPending, err)
	}
	return batch, nil
}

// loadBirth returns the birth that is recorded at a place.
func (e *Engine) loadBirth(ctx context.Context, at Place) (parsedBirth, error) {
	key := at.StreamID + "#" + strconv.FormatUint(at.Offset, 10) // no topic has a #
	if p := e.births.lookUp(key); p.of != nil {
		return p, nil
	}
	for {
		switch batch, err := e.readStream(ctx, at, engine.StreamQuery{From: at.Offset, To: at.Offset + 1}); {
		case err != nil:
			return parsedBirth{}, err
		case len(batch.Messages) > 0:
			return e.births.get(key, batch.Messages[0].Clone(), false)
		case batch.End: // the stream has removed it
			return parsedBirth{}, errNoNodeBirth
		}
	}
}

// add takes the next message of the stream.
func (x *birthIndex) add(m *engine.StreamMessage) {
	const birthSize = 200 // approximate memory without the names
	t, ok := spbtopic.Parse(m.Topic)
	if !ok || t.IsCommand() {
		return
	}
	if t.IsBirth() {
		t, _ = spbtopic.Parse(strings.Clone(m.Topic)) // its parts become keys
	}
	edge, header := t.EdgeNode(), rulesql.ReadSparkplugHeader(m.Payload, t.Type == "NBIRTH" || t.Type == "NDEATH")
	if t.Type == "NBIRTH" {
		x.edges[edge] = append(x.edges[edge], recordedSession{header: header, began: m.At.UnixMilli(), birth: m.Offset, devices: map[string][]uint64{}})
	}
	sessions := x.edges[edge]
	if len(sessions) == 0 {
		return
	}
	s := &sessions[len(sessions)-1]
	if t.Type == "NDEATH" {
		if s.death == 0 && spbsession.Ends(header, s.header) {
			s.death = m.Offset
		}
		return
	}
	if s.Advance(header.Seq, m.Payload) {
		s.gap = m.Offset
	}
	if t.Type == "DBIRTH" {
		s.devices[t.Device] = append(s.devices[t.Device], m.Offset)
	}
	if t.IsBirth() {
		s.size += birthSize + len(m.Topic)
		x.size += birthSize + len(m.Topic)
	}
}

func (x *birthIndex) forgetOlderHalf() {
	x.forgotten += (x.next - x.forgotten + 1) / 2
	for edge, sessions := range x.edges {
		for len(sessions) > 0 && sessions[0].birth < x.forgotten {
			x.size -= sessions[0].size
			sessions = sessions[1:]
		}
		if len(sessions) == 0 {
			delete(x.edges, edge)
		} else {
			x.edges[edge] = slices.Clone(sessions)
		}
	}
}

// find returns the offset of the birth for the message at an offset.
func (x *birthIndex) find(t spbtopic.Topic, offset uint64, outage int64, checkSeq bool) (uint64, error) {
	sessions := x.edges[t.EdgeNode()]
	i := sort.Search(len(sessions), func(i int) bool { return sessions[i].birth > offset })
	if i == 0 {
		return 0, errNoNodeBirth
	}
	s := &sessions[i-1]
	earlier, _ := slices.BinarySearch(s.devices[t.Device], offset)
	switch {
	case s.death != 0 && s.death < offset:
		return 0, errDead
	case s.gap != 0 && s.gap <= offset && checkSeq, outage > s.began && checkSeq:
		return 0, errGap
	case t.Device == "":
		return s.birth, nil
	case earlier == 0:
		return 0, errNoDeviceBirth
	}
	return s.devices[t.Device][earlier-1], nil
}
