package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// notes are what two nodes tell each other on a connection with the purpose Notes: one JSON object in each direction.
type notes struct {
	Stop          stopState         `json:"stop"`
	Sources       map[string]string `json:"sources,omitempty"`        // see mux.sources; only in the response
	State         gate.State        `json:"state,omitempty"`          // only in the response
	Left          bool              `json:"left,omitempty"`           // only in the request: the sender has left the cluster, and asks for Votes
	Expected      bool              `json:"expected,omitempty"`       // only in the request; see Cluster.noteExpected
	ShuttingDown  bool              `json:"farewell,omitempty"`       // only in the request; see Cluster.announceShutdown
	Split         bool              `json:"split,omitempty"`          // only in the request; see Cluster.checkSplit
	RequiresLogin bool              `json:"requires_login,omitempty"` // only in the response
	Votes         *votes            `json:"votes,omitempty"`          // only in the response, once the responder knows that the sender has left
}

// maxNotes limits the size of notes, in bytes.
const maxNotes = 256 << 10

// exchangeNotes tells a node this node's stop state, and returns that node's notes. They are empty if the node is not
// ready for that.
func (c *Cluster) exchangeNotes(ctx context.Context, id string) (notes, error) {
	return c.sendNotes(ctx, id, notes{Stop: c.stopping.own()})
}

func (c *Cluster) sendNotes(ctx context.Context, id string, own notes) (theirs notes, err error) {
	ctx, cancel := context.WithTimeout(ctx, (downAfter-1)*c.o.Heartbeat)
	defer cancel()
	conn, err := c.dialNode(ctx, id, Notes)
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.Verdict == noService {
		return notes{}, nil
	} else if err != nil {
		return notes{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := json.NewEncoder(conn).Encode(own); err != nil {
		return notes{}, err
	}
	if err := json.NewDecoder(io.LimitReader(conn, maxNotes)).Decode(&theirs); err != nil {
		return notes{}, err
	}
	c.stopping.note(id, theirs.Stop)
	return theirs, nil
}

// answerNotes is the other end of exchangeNotes. It leaves failures to the dialer.
func (c *Cluster) answerNotes(conn net.Conn, from Hello) {
	defer conn.Close()
	var theirs notes
	if conn.SetDeadline(time.Now().Add(handshakeTimeout)) == nil && json.NewDecoder(io.LimitReader(conn, maxNotes)).Decode(&theirs) == nil {
		c.stopping.note(from.ID, theirs.Stop)
		if theirs.ShuttingDown {
			c.noteShutdown(from.ID)
		}
		own := notes{Stop: c.stopping.own(), State: c.stateOf(c.self), Sources: c.mux.copySources()}
		own.RequiresLogin = c.o.RequiresLogin != nil && c.o.RequiresLogin()
		// A node that is leaving too, or is behind, does not know the homes.
		if s := c.store.Load(); theirs.Left && s != nil && !c.left.Load() && s.Sync(c.ctx) && !c.isMember(from.ID) {
			own.Votes = new(c.findVotes(from.ID, true))
		}
		_ = json.NewEncoder(conn).Encode(own)
		if theirs.Split {
			c.noteSplit(from.Node)
		}
		if theirs.Expected {
			c.noteExpected(from)
		}
	}
}
