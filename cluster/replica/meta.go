package replica

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// identity names a copy and its group.
type identity struct {
	Home       string `json:"home"`
	Group      uint64 `json:"group"`      // random; it keeps apart two journals that were given the same home ID
	Generation uint64 `json:"generation"` // raised by Force; copies of different generations do not talk
	Copy       uint64 `json:"copy"`       // the raft ID: random, or a reservedID
}

// config is the replicated state of a group, apart from the journal. Its slices and map are never modified.
type config struct {
	Voters    []uint64          `json:"voters,omitempty"`
	Outgoing  []uint64          `json:"outgoing,omitempty"` // the previous voters, during a joint change
	Learners  []uint64          `json:"learners,omitempty"`
	AutoLeave bool              `json:"auto_leave,omitempty"`
	Nodes     map[uint64]string `json:"nodes,omitempty"` // by raft ID
	Host      string            `json:"host,omitempty"`
	Adopted   bool              `json:"adopted,omitempty"`
}

func (c *config) confState() *pb.ConfState {
	return &pb.ConfState{
		Voters: slices.Clone(c.Voters), VotersOutgoing: slices.Clone(c.Outgoing), Learners: slices.Clone(c.Learners), AutoLeave: new(c.AutoLeave),
	}
}

func (c *config) isVoter(id uint64) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Outgoing, id)
}

func (c *config) isMember(id uint64) bool { return c.isVoter(id) || slices.Contains(c.Learners, id) }

// with returns c with the members of cs. added names the nodes of the new members.
func (c config) with(cs *pb.ConfState, added map[uint64]string) config {
	c.Voters, c.Outgoing, c.Learners, c.AutoLeave = cs.GetVoters(), cs.GetVotersOutgoing(), cs.GetLearners(), cs.GetAutoLeave()
	nodes := map[uint64]string{}
	maps.Copy(nodes, c.Nodes)
	maps.Copy(nodes, added)
	maps.DeleteFunc(nodes, func(id uint64, _ string) bool { return !c.isMember(id) })
	c.Nodes = nodes
	return c
}

// hasQuorum reports whether the voters for which counts is true can commit.
func (c *config) hasQuorum(counts func(id uint64) bool) bool {
	return isMajority(c.Voters, counts) && (len(c.Outgoing) == 0 || isMajority(c.Outgoing, counts))
}

func isMajority(voters []uint64, counts func(id uint64) bool) bool {
	n := 0
	for _, id := range voters {
		if counts(id) {
			n++
		}
	}
	return 2*n > len(voters)
}

// meta is this package's part of a log's state.
type meta struct {
	identity
	Config config `json:"config"` // at the base of the log
	Needs  uint64 `json:"needs"`  // a log that ends before this index lacks rewritten records
}

// snapshot is the data of a raft snapshot. It has no records, because the log from its base on is complete.
type snapshot struct {
	Config   config          `json:"config"`
	Needs    uint64          `json:"needs"`
	Position engine.Position `json:"position"`
}

// controlTag is the first byte of a normal entry that holds a control. It differs from store.BatchTag.
const controlTag = 0xC1

// control is an entry for this package. One of its fields is set.
type control struct {
	Adopter string `json:"adopter,omitempty"` // the home is adopted by this node
	Discard *base  `json:"discard,omitempty"` // everything that is live has been written again after this point
}

// base is the stored form of a store.Point.
type base struct {
	Index    uint64          `json:"index"`
	Term     uint64          `json:"term"`
	Position engine.Position `json:"position"`
}

func (c control) data() []byte { return append([]byte{controlTag}, encode(c)...) }

// parseControl decodes the data of a normal entry that is neither empty nor a batch.
func parseControl(data []byte) (c control, err error) {
	if data[0] == controlTag {
		err = json.Unmarshal(data[1:], &c)
	}
	if err == nil && c == (control{}) {
		err = fmt.Errorf("unknown entry: %w", store.ErrNewer)
	}
	return c, err
}

// encode returns the JSON of one of this package's types.
func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
