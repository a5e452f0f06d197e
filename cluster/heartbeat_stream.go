package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// streamIdleTimeout ends a stream whose dialer has disappeared.
const streamIdleTimeout = 2 * time.Minute

// The requests on a heartbeatStream. A node treats one that it does not know as askState.
const (
	askState   = '\n'
	askDisk    = 'd' // the node writes to its disk before it answers
	askPadding = 'p' // the node answers with padding, and expects paddingSize bytes before the next request
)

// A heartbeatStream is a connection on which each byte asks for the other node's state. The answer is a heartbeatReply
// in one line of JSON. That takes a fraction of the traffic and CPU time of an HTTP request.
type heartbeatStream struct {
	conn    net.Conn
	replies chan heartbeatReply // closed when the connection has ended
	state   api.PeerState       // the last one that was received
	timing  timing              // of the last reply
}

type heartbeatReply struct {
	HeardMs   *int64 `json:"heard_ms,omitempty"`
	UnixMicro int64  `json:"unix_us,omitempty"` // the sender's wall clock
	// Correction is what the sender adds to that clock, in nanoseconds. It is absent unless the sender knows all clocks.
	Correction *time.Duration  `json:"correction_ns,omitempty"`
	State      json.RawMessage `json:"state,omitempty"` // without heard_ms; absent if it has not changed
	Error      string          `json:"error,omitempty"`
	Padding    string          `json:"padding,omitempty"` // see askPadding
}

// sendHeartbeat returns the state of a member. The caller has set p.polling.
func (c *Cluster) sendHeartbeat(ctx context.Context, m raftstore.Member, p *peer) (api.PeerState, error) {
	if p.stream == nil {
		conn, err := c.dialNode(ctx, m.ID, Heartbeat)
		if err != nil {
			return api.PeerState{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		stream := &heartbeatStream{conn: watchedConn{conn, c}, replies: make(chan heartbeatReply, 1)}
		c.background.Go(stream.read)
		p.stream = stream
	}
	state, err := p.stream.ask(ctx, askState)
	if err != nil {
		p.closeStream()
		return api.PeerState{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return state, nil
}

// confirmMember returns nil if a member responds now, has just written to its disk, and has current metadata.
func (c *Cluster) confirmMember(ctx context.Context, m raftstore.Member) error {
	if m.ID == c.self {
		return c.confirmDisk(ctx)
	}
	conn, err := c.dialNode(ctx, m.ID, Heartbeat) // the regular heartbeats must not wait for a disk
	if err != nil {
		return err
	}
	stream := &heartbeatStream{conn: conn, replies: make(chan heartbeatReply, 1)}
	var reader sync.WaitGroup
	reader.Go(stream.read)
	defer reader.Wait()
	defer conn.Close() // nothing is lost
	return stream.confirm(ctx, c.store.Load().AppliedIndex())
}

// confirm has the other node write to its disk, and waits until it has applied the metadata up to the given index. A node
// that cannot follow the log still answers heartbeats, but adds nothing to a quorum.
func (s *heartbeatStream) confirm(ctx context.Context, index uint64) error {
	state, err := s.ask(ctx, askDisk)
	timeout := pollWhile(ctx, func() bool {
		if err != nil || uint64(state.Applied) >= index {
			return false
		}
		state, err = s.ask(ctx, askState)
		return true
	})
	return cmp.Or(err, timeout)
}

func (p *peer) closeStream() {
	if p.stream != nil {
		_ = p.stream.conn.Close() // nothing is lost
		p.stream = nil
	}
}

// read passes the replies on. It also runs between two heartbeats, so that the end of the connection is noticed at once.
func (s *heartbeatStream) read() {
	defer s.conn.Close() // nothing is lost
	defer close(s.replies)
	for lines := bufio.NewScanner(s.conn); lines.Scan(); {
		var reply heartbeatReply
		if json.Unmarshal(lines.Bytes(), &reply) != nil {
			return
		}
		select {
		case s.replies <- reply:
		default: // it was not asked for
			return
		}
	}
}

// ask sends a heartbeat. After an error the stream must be closed, because a late reply would pass for a current one.
func (s *heartbeatStream) ask(ctx context.Context, request ...byte) (api.PeerState, error) {
	asked := time.Now()
	if _, err := s.conn.Write(request); err != nil {
		return api.PeerState{}, err
	}
	select {
	case <-ctx.Done():
		return api.PeerState{}, ctx.Err()
	case reply, ok := <-s.replies:
		switch {
		case !ok:
			return api.PeerState{}, io.ErrUnexpectedEOF
		case reply.Error != "":
			return api.PeerState{}, errors.New(reply.Error)
		case reply.State != nil:
			s.state = api.PeerState{}
			if err := json.Unmarshal(reply.State, &s.state); err != nil {
				return api.PeerState{}, err
			}
		}
		s.state.HeardMs = reply.HeardMs
		s.timing = timing{roundTrip: time.Since(asked), answered: time.Now(), peerMicro: reply.UnixMicro, correction: reply.Correction}
		return s.state, nil
	}
}

// answerHeartbeats serves the stream that another node has dialed, and closes it.
func (c *Cluster) answerHeartbeats(conn net.Conn, caller string) {
	defer conn.Close() // nothing is lost
	var sent []byte
	for request, out := make([]byte, 1), json.NewEncoder(conn); ; {
		if conn.SetDeadline(time.Now().Add(max(streamIdleTimeout, downAfter*c.o.Heartbeat))) != nil {
			return
		}
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		if request[0] == askPadding {
			if answerPadding(conn) != nil {
				return
			}
			continue
		}
		reply := c.describeClock()
		state, err := c.State(caller)
		if err == nil && request[0] == askDisk {
			err = cmp.Or(c.confirmDisk(c.ctx), c.checkCopies())
		}
		reply.HeardMs, state.HeardMs = state.HeardMs, nil
		text, _ := json.Marshal(state) // it has no field that can fail
		if err != nil {
			reply.Error = err.Error()
		} else if !bytes.Equal(text, sent) {
			reply.State, sent = text, text
		}
		if out.Encode(reply) != nil {
			return
		}
	}
}
