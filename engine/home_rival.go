package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Fences order claims, but not the CONNECTs that have waited for one, and wall clocks may differ. A node therefore asks for the age of the
// rival, which is the client's connection on another node.

// age returns the time since the CONNECT of c arrived.
func (c *Conn) age() time.Duration { return time.Duration(c.l.e.time() - c.requestedAt) }

// rivalRequest asks a node about its session for a client ID that the caller has claimed.
type rivalRequest struct {
	ClientID string
	Claimant *Claimant
}

// rivalState is the answer to a rivalRequest.
type rivalState struct {
	Exists   bool
	Age      time.Duration // of its connection; 0 if it has none, or if the claimant may not take it over
	EndedAge time.Duration `json:",omitempty"` // of the last connection of an offline session; 0 if unknown
}

func (hm *homes) askRival(ctx context.Context, node string, q rivalRequest) (rival rivalState, err error) {
	request, _ := json.Marshal(q) // these types cannot fail
	answer, err := hm.e.callNode(ctx, node, append([]byte{requestRival}, request...))
	if err != nil {
		return rival, err
	}
	err = json.Unmarshal(answer, &rival)
	return rival, err
}

// serveRival answers askRival.
func (hm *homes) serveRival(request []byte) ([]byte, error) {
	var q rivalRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("request about a session: %w", err)
	}
	e := hm.e
	s := e.homed(q.ClientID)
	rival := rivalState{Exists: s != nil || e.moves.movedTo(q.ClientID) != ""}
	if s == nil || e.Rejects(q.ClientID, q.Claimant) {
		return json.Marshal(rival)
	}
	c, last := e.sessions.clientOf(s)
	if c != nil {
		rival.Age = c.age()
	} else if last != nil {
		rival.EndedAge = time.Duration(e.time() - last.requestedAt)
	}
	return json.Marshal(rival)
}
