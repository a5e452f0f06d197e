package cluster

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// shrinkDelay is how long the cluster must be too small for a home's copies before their number is reduced, unless a
	// node with a copy has been removed. A node that replaces a lost one makes the cluster smaller for a moment.
	shrinkDelay = 10 * time.Second
	// behindDelay is how long a copy must lag before the metadata says so. Under load, short lags are normal.
	behindDelay = 2 * time.Second
)

// hosted is a journal that this node runs an engine on, as its owner or as a guest. Only one goroutine maintains it.
type hosted struct {
	id      string
	journal *replica.Journal
	home    *Home
	isNew   bool // see Replicator.HasNewHome
	// needsVoter means that the node is not ready until the journal has a second voter.
	needsVoter bool

	absent    string               // a node of placed that gets a vote although it is down, or ""
	placed    []string             // the nodes of the last call of SetCopies
	tooSmall  time.Time            // since when the cluster has had too few members, or zero
	unsettled time.Time            // since when the members of the journal's group have been changing, or zero
	lagging   map[string]time.Time // by node: since when its copy has not been current
}

// maintain moves the copies of a hosted journal to where they belong, and records them in the metadata. row has the
// fields that differ between an owner and a guest.
func (r *Replicator) maintain(ctx context.Context, h *hosted, row raftstore.Home) error {
	st := r.statusOf(h.id)
	stored, found := r.s.View().Home(h.id)
	nodes := r.placeCopies(ctx, h, st)
	row.Host, row.Term, row.Since, row.Copies = r.c.self, h.journal.Term(), stored.Since, r.describeCopies(h, st, stored)
	if len(nodes) == 1 { // the home must stop being adoptable before it loses its copies
		row.Copies = []raftstore.Copy{{Node: r.c.self, Voter: true}}
	}
	if !h.home.guest {
		row = row.WithPending(r.isPending() && r.awaitsCopies())
	}
	e := h.home.o.Engine
	if len(nodes) > 1 {
		e.SetReplicated(true)
	}
	// The row comes first, because nodes delete the copies of a home that has none.
	if !found || !reflect.DeepEqual(row, stored) {
		if err := r.s.PutHome(ctx, row); err != nil {
			return err
		}
	}
	if len(nodes) == 1 && len(st.Copies) <= 1 {
		e.SetReplicated(false)
	}
	if err := r.setCopies(h, nodes); err != nil || h.absent == "" {
		return err
	}
	return h.journal.Reserve(h.absent)
}

// setCopies passes a new placement to a hosted journal.
func (r *Replicator) setCopies(h *hosted, nodes []string) error {
	if slices.Equal(nodes, h.placed) || len(nodes) == 1 && h.journal.Home() == "" {
		return nil
	}
	if err := h.journal.SetCopies(h.id, nodes); err != nil {
		r.logFailure("cannot change the copies of a home", h.id, err)
		return err
	}
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = r.c.nameOf(node)
	}
	h.placed = nodes
	r.c.log.Info("copies placed", "home", h.id, "nodes", names)
	return nil
}

// placeCopies returns the nodes that should store a hosted journal.
//
// If it finds no placement that includes this node and has enough nodes, it returns the present holders. A cluster that has become
// too small loses copies only after shrinkDelay, or when a holder has been removed.
func (r *Replicator) placeCopies(ctx context.Context, h *hosted, st replica.Status) []string {
	h.absent = ""
	holders := h.placed // a placement in progress is not reconsidered
	if holders == nil {
		holders = append(r.otherHolders(st), r.c.self)
		slices.Sort(holders)
	}
	// A replacement swaps the member records in one step, after it has joined. So the records are read before the members.
	lacksRecord := func(node string) bool { _, found := r.s.MemberRecord(node); return !found }
	seemsRemoved := !h.tooSmall.IsZero() && slices.ContainsFunc(holders, lacksRecord)
	removed := seemsRemoved && r.s.Sync(ctx) && slices.ContainsFunc(holders, lacksRecord) // the local metadata may be outdated
	settings, members := r.c.o.Replication(), r.s.Members()
	_, n := copiesFor(settings.Copies, len(members))
	if h.home.guest { // it stays adoptable until it is retired
		n = max(n, 3)
	}
	// The delay does not apply if the setting itself asks for fewer copies, as it would in a cluster of any size.
	_, ideal := copiesFor(settings.Copies, 5)
	lacksMembers := n < len(holders) && n != ideal
	if !lacksMembers {
		h.tooSmall = time.Time{}
	} else if h.tooSmall.IsZero() {
		h.tooSmall = time.Now()
	}
	if !h.tooSmall.IsZero() && !removed && time.Since(h.tooSmall) < shrinkDelay {
		return holders
	}
	// Voters are added in pairs while a node is missing, so a first placement cannot wait for a node that has failed.
	h.needsVoter = h.needsVoter && !slices.ContainsFunc(st.Copies, func(k replica.Copy) bool { return k.Voter && k.Node != r.c.self })
	candidates := make([]candidate, 0, len(members))
	for _, m := range members {
		k := candidate{id: m.ID, rack: m.Rack, holds: slices.Contains(holders, m.ID)}
		k.up = m.ID == r.c.self || m.HasRow() && r.c.isAlive(m.ID) // without its row, its rack is unknown
		k.holds = k.holds && (k.up || !h.needsVoter)
		k.overdue = !k.up && r.c.silence(m.ID) > max(settings.ReplaceAfter, downAfter*r.c.o.Heartbeat)
		candidates = append(candidates, k)
	}
	nodes := place(h.id, r.c.self, n, candidates)
	// A new home serves nobody until it has copies, so it takes a third node that is down.
	lacksThirdNode := len(nodes) == 2 && n > 2
	if lacksThirdNode && h.needsVoter && time.Since(r.opened) > downAfter*r.c.o.Heartbeat {
		if i := slices.IndexFunc(candidates, func(k candidate) bool { return !slices.Contains(nodes, k.id) }); i >= 0 {
			h.absent = candidates[i].id
			nodes = append(nodes, h.absent)
			slices.Sort(nodes)
		}
	}
	if slices.Contains(nodes, r.c.self) && len(nodes) >= min(n, 3) {
		return nodes
	}
	return holders
}

// describeCopies returns the copies of a hosted journal for its row in the metadata.
//
// A change of the result costs a write of the metadata, so short lags and the steps of a change are left out. A lost copy never is.
func (r *Replicator) describeCopies(h *hosted, st replica.Status, stored raftstore.Home) []raftstore.Copy {
	if len(st.Copies) == 0 {
		return []raftstore.Copy{{Node: r.c.self, Voter: true}}
	}
	now := time.Now()
	if st.Settled {
		h.unsettled = time.Time{}
	} else if h.unsettled.IsZero() {
		h.unsettled = now
	}
	lagging := map[string]time.Time{}
	// A copy that lags can still vote, so it is reported only after a delay. One that is lost is reported at once.
	lost := map[string]bool{}
	for i, k := range st.Copies {
		isBeingReplaced := i > 0 && st.Copies[i-1].Node == k.Node // such a node is listed twice
		if k.Lost && k.Voter || isBeingReplaced {
			lost[k.Node] = true
		}
	}
	var copies []raftstore.Copy
	for _, k := range st.Copies {
		// A reserved vote that its node has not taken would make the home appear to have a copy there.
		row := raftstore.Copy{Node: k.Node, Voter: k.Voter && (!k.Vacant || slices.Contains(stored.Voters(), k.Node))}
		wasCurrent := slices.Contains(stored.Copies, row)
		mayNotKnowOfVote := k.Voter && k.Uninformed && !wasCurrent // it cannot campaign until it knows
		if lost[k.Node] || mayNotKnowOfVote {
			row.Behind = true
		} else if !k.Current && k.Node != r.c.self {
			lagging[k.Node] = h.lagging[k.Node]
			if lagging[k.Node].IsZero() {
				lagging[k.Node] = now
			}
			// The delay spares only a copy that the row already lists as current.
			row.Behind = !wasCurrent || now.Sub(lagging[k.Node]) > behindDelay
		}
		copies = append(copies, row)
	}
	// The new map lacks the copies that have caught up, so their next lag gets the whole delay.
	h.lagging = lagging
	if len(lost) > 0 {
		h.unsettled = time.Time{} // the delay below starts when the new copy has become a voter
		return copies
	}
	// A change of the voters takes several steps, which are not worth a write each.
	if !st.Settled && now.Sub(h.unsettled) < behindDelay && len(stored.Copies) > 0 {
		return stored.Copies
	}
	if needsRemovedVoter(st, stored) {
		return stored.Copies
	}
	return copies
}

// needsRemovedVoter reports whether a running voter may not know yet that one of the stored voters has been removed. It would still need
// that vote in an election, so the removal must not appear finished.
func needsRemovedVoter(st replica.Status, stored raftstore.Home) bool {
	isRemoved := func(node string) bool {
		return !slices.ContainsFunc(st.Copies, func(k replica.Copy) bool { return k.Node == node })
	}
	isUninformed := func(k replica.Copy) bool { return k.Voter && k.Active && k.Uninformed }
	return slices.ContainsFunc(stored.Voters(), isRemoved) && slices.ContainsFunc(st.Copies, isUninformed)
}
