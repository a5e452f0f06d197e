package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file handles a SUBSCRIBE to $replay/START/FILTER, up to the reader's first position.

// replayStart is the parsed START of a replay subscription.
type replayStart struct {
	kind   startKind
	number uint64        // of startOffset and startLast
	period time.Duration // of startPeriod
	at     time.Time     // of startTime
}

type startKind byte

const (
	startAll startKind = iota
	startNew
	startLast
	startPeriod
	startTime
	startOffset
)

// maxReplayLast is the highest N of last=N.
const maxReplayLast = 1_000_000

var errReplayStart = errors.New("the start must be all, new, last=N, offset=N, since=PERIOD such as since=15m, or since=TIME such as since=2026-12-26T08:00:00Z")

// parseReplayStart parses the START of a replay subscription.
func parseReplayStart(text string) (replayStart, error) {
	key, value, hasValue := strings.Cut(strings.ToLower(text), "=")
	switch {
	case key == "all" && !hasValue:
		return replayStart{kind: startAll}, nil
	case key == "new" && !hasValue:
		return replayStart{kind: startNew}, nil
	case key == "last":
		n, err := strconv.ParseUint(value, 10, 64)
		if err != nil || n < 1 || n > maxReplayLast {
			return replayStart{}, fmt.Errorf("last=N needs a number from 1 to %d", maxReplayLast)
		}
		return replayStart{kind: startLast, number: n}, nil
	case key == "offset":
		n, err := strconv.ParseUint(value, 10, 63)
		if err != nil {
			return replayStart{}, errors.New("offset=N needs a number that is not negative")
		}
		return replayStart{kind: startOffset, number: n}, nil
	case key != "since" || value == "":
		return replayStart{}, errReplayStart
	}
	digits := value[:len(value)-1]
	unit := map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}[value[len(digits):]]
	if n, err := strconv.ParseUint(digits, 10, 64); err == nil && unit > 0 {
		if strings.HasSuffix(text, "M") {
			return replayStart{}, errors.New("the unit M is ambiguous; write minutes as in since=6m, and months in days, as in since=180d")
		}
		return replayStart{kind: startPeriod, period: time.Duration(min(n, uint64(math.MaxInt64/unit))) * unit}, nil
	}
	at, err := time.Parse(time.RFC3339, strings.ToUpper(value))
	if err != nil || !strings.HasSuffix(value, "z") {
		return replayStart{}, errors.New("since= needs a period with one of the units s, m, h and d, or a time in UTC such as 2026-12-26T08:00:00Z")
	}
	return replayStart{kind: startTime, at: at}, nil
}

// replayRequest is a replay subscription that a client has asked for.
type replayRequest struct {
	prefix   string // $replay/START/
	start    replayStart
	stream   string    // set when the position has to be fetched
	filter   string    // likewise
	position *position // the result of fetch
	err      error     // likewise
}

// cutReplay splits the filter of a subscription into a replay request and the plain filter. The request is nil for an ordinary
// subscription.
func cutReplay(filter string, shared bool) (*replayRequest, string, error) {
	rest, local := topic.CutLocal(filter)
	start, plain, isReplay := topic.CutReplay(rest)
	if !isReplay {
		return nil, filter, nil
	}
	x, err := parseReplayStart(start)
	if err != nil {
		return nil, "", err
	}
	if !topic.ValidFilter(plain) {
		return nil, "", errors.New("a topic filter must follow the start, as in $replay/all/sensors/#")
	}
	for _, prefix := range [...]string{topic.SharePrefix, topic.QueuePrefix, topic.LocalPrefix, topic.ReplayPrefix} {
		if shared || local || strings.HasPrefix(plain, prefix) {
			return nil, "", errors.New("$replay/ cannot be combined with $share/, $queue/, $local/ or itself")
		}
	}
	return &replayRequest{prefix: filter[:len(filter)-len(plain)], start: x}, plain, nil
}

var errBeyondEnd = errors.New("the offset is beyond the end of the stream, which may have been restored or created again")

// replayTimeout is how long a SUBSCRIBE waits for the home of a stream.
const replayTimeout = 5 * time.Second

// streamToReplay returns the stream that a replay of filter would read, or why there is none.
func (e *Engine) streamToReplay(filter string) (name string, code packet.ReasonCode, reason string) {
	switch name, covered := e.Streams().Covering(filter); {
	case covered && e.Streams().AllowsReplay(name):
		return name, packet.Success, ""
	case covered:
		return "", packet.NotAuthorized, "replay is turned off for the stream that records these topics"
	case e.streams.definitions.Load() == nil && len(e.streams.sessions())+len(e.links.sessions()) > 0:
		return "", packet.UnspecifiedError, "this node has not loaded the definitions of the streams yet; try again"
	}
	return "", packet.ImplementationSpecificError, "no stream records all topics of this filter"
}

// admitReplay completes x, whose filter has passed the access rules and the hooks, as a replay subscription. It may narrow its parts. If r
// then has a stream but no result, the caller must call fetch and try again. It may set b.unknown, like Conn.allowed.
func (c *Conn) admitReplay(b *Batch, r *replayRequest, x *Subscription, parts *Parts) (code packet.ReasonCode, reason string) {
	s, filter := c.session, x.Filter
	if x.Filter = r.prefix + filter; x.Share != "" || len(x.Filter) > packet.MaxString {
		return packet.TopicFilterInvalid, "a plugin has changed the subscription into one that cannot be replayed"
	}
	if !c.allowed(b, ActionReplay, replayName(x.Filter), 0) {
		if b.unknown == nil {
			reason = "the access rules deny replay"
		}
		return packet.NotAuthorized, reason
	}
	ofFilter, ofReplay := NewAccessRequest(ActionSubscribe, filter, x.QoS, false), AccessRequest{Name: replayName(x.Filter), Action: ActionReplay}
	if *parts, reason = c.subject().limitReplay(ofFilter, ofReplay, *parts, &c.acl); reason != "" {
		return packet.NotAuthorized, reason
	}
	name, code, reason := b.e.streamToReplay(filter)
	if code == packet.NotAuthorized {
		return code, reason
	}
	old := s.findSub(x.Filter)
	if old != nil && old.reader != nil { // most clients subscribe again after each connect
		return packet.Success, ""
	}
	who, pool := owner{b.e.groupOfClient(s.clientID), s.clientID}, &b.e.space.replays
	switch {
	case code.Failed():
		return code, reason
	case !pool.admits(who, amount{n: MaxStreamReaders}):
		b.e.space.notePoolLimit(poolReplays, pool, who)
		b.counts[ReplaysRejected]++
		return packet.QuotaExceeded, fmt.Sprintf("the client has reached its share of the %d replay subscriptions of this node", MaxStreamReaders)
	case r.err == errBeyondEnd:
		return packet.ImplementationSpecificError, r.err.Error()
	case r.err != nil:
		return packet.UnspecifiedError, "the stream's home node cannot be reached; try again"
	}
	if old != nil && r.position != nil { // an earlier release has stored it as an ordinary subscription
		s.cutSub(b, old.name)
	}
	r.stream, r.filter = name, filter
	return packet.Success, ""
}

// isPending reports whether r, which may be nil, needs a call of fetch.
func (r *replayRequest) isPending() bool {
	return r != nil && r.stream != "" && r.position == nil && r.err == nil
}

// fetch asks the stream's home where the reader starts.
func (r *replayRequest) fetch(ctx context.Context, e *Engine) {
	ctx, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()
	q := StreamQuery{Limit: 1, MaxPayload: 1}
	switch r.start.kind {
	case startPeriod:
		q.Since = e.timeline.Time(e.time()).Add(-r.start.period)
	case startTime:
		q.Since = r.start.at
	case startNew, startLast, startOffset:
		q.Backward = true
	}
	batch, err := e.streams.read(ctx, r.stream, &q, replayTimeout)
	if err != nil {
		r.err = err
		return
	}
	p := &position{name: r.stream, stream: originOf(batch.ID), offset: batch.end, since: max(unixNano(q.Since, 0), 0)}
	switch {
	case r.start.kind == startOffset && r.start.number > batch.end: // waiting for it could take forever
		p, r.err = nil, errBeyondEnd
	case r.start.kind == startOffset:
		p.offset = r.start.number
	case r.start.kind == startLast:
		p.last = int(r.start.number)
	case q.Backward:
	case len(batch.Messages) > 0:
		p.offset = batch.Messages[0].Offset
	default:
		p.offset = batch.Next
	}
	r.position = p
}

// postponeReplay suspends the connection until the pending replay request of x has its result, and then continues the SUBSCRIBE.
func (c *Conn) postponeReplay(b *Batch, p packet.Subscribe, x subscribing) Next {
	e, staged := b.e, b.reply.staged
	c.flushAcks(b)
	return c.offloadAfter(func(ctx context.Context) { x.at.replay.fetch(ctx, e) }, func(b *Batch) Next {
		if c.ended.Load() {
			return Stop
		}
		b.reply.staged = staged
		next := c.subscribeRest(b, &p, x)
		if next != Hold {
			c.acl.FinishPacket()
		}
		return next
	})
}

// position is how far a reader has got. It is stored in StoredSubscription.Given.
type position struct {
	name   string // of the stream
	stream string // the origin of its ID
	offset uint64 // the matching messages below this one have been queued
	since  int64  // if it is not 0, the reader has yet to find the first message from this Unix time in nanoseconds on
	last   int    // if it is not 0, the reader has yet to go back by this many matching messages
	gap    bool   // the next message follows a gap
}

const positionFormat = "at %d since %d last %d gap %t in %q %q"

func (p *position) encode() string {
	return fmt.Sprintf(positionFormat, p.offset, p.since, p.last, p.gap, p.name, p.stream)
}

// storedPosition returns the position of a stored replay subscription, or nil. Without a position, a filter that starts with
// $replay/ is an ordinary one, which an earlier release or an import has added.
func storedPosition(x *StoredSubscription) *position {
	if _, filter, isReplay := topic.CutReplay(x.Filter); !isReplay || !x.Owed || x.Share != "" || !topic.ValidFilter(filter) {
		return nil
	}
	p := &position{}
	if _, err := fmt.Sscanf(x.Given, positionFormat, &p.offset, &p.since, &p.last, &p.gap, &p.name, &p.stream); err != nil {
		return nil
	}
	return p
}
