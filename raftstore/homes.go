package raftstore

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// maxHomes limits the table: one home for each member, and as many that are being handed out.
const maxHomes = 2 * maxMembers

// Home is a journal of sessions together with the engine that runs on it. A node's first home has the node's ID, and
// needs no row until it is replicated. The table follows what the journal's own raft group has decided.
type Home struct {
	ID     string `json:"id"`
	Owner  string `json:"owner"`          // ID of the node that created the home
	Host   string `json:"host,omitempty"` // ID of the node that runs its engine, or "" if it awaits adoption
	Term   uint64 `json:"term,omitempty"` // grows with each engine; 0 for a journal that was never replicated
	Copies []Copy `json:"copies"`         // ordered by node; never modified in place
	// OwnerName outlasts the owner's member record, for alarms and the status. It may be empty.
	OwnerName string `json:"owner_name,omitempty"`
	// GraceMillis is how long the home must not be adopted after its owner's graceful shutdown.
	GraceMillis int64 `json:"grace_ms,omitempty"`

	// Adopted means that the owner has lost the home for good. The host runs it as a guest, which hands its sessions out.
	Adopted bool   `json:"adopted,omitempty"`
	Boot    string `json:"boot,omitempty"`  // the host's boot ID while the guest is serving
	Since   uint64 `json:"since,omitempty"` // the liveness epoch in which the guest began to serve; set by the store
	// Inherited is the index in the journal's log after which the first adopter had no records, or 0 if that is unknown.
	Inherited uint64 `json:"inherited,omitempty"`
	// Retired means that nothing is left. The row stays until the owner has a new home or is no longer a member.
	Retired bool `json:"retired,omitempty"`
}

// Copy is one copy of a home's journal.
type Copy struct {
	Node   string `json:"node"`
	Voter  bool   `json:"voter,omitempty"`
	Behind bool   `json:"behind,omitempty"` // it has not been keeping up with the leader; see also Home.IsPending
}

// Replicated reports whether the home can outlive its owner.
func (h Home) Replicated() bool {
	return !h.Retired && slices.ContainsFunc(h.Copies, func(c Copy) bool { return c.Voter && c.Node != h.Owner })
}

// IsPending reports whether the home is new, and stays closed until it has copies. No other home waits for it. Behind on the owner's copy
// encodes that state, because every release stores that field.
func (h Home) IsPending() bool {
	return !h.Adopted && !h.Replicated() && slices.Contains(h.Copies, Copy{Node: h.Owner, Voter: true, Behind: true})
}

// WithPending returns h with or without the mark of IsPending. A home that is replicated does not get it.
func (h Home) WithPending(isPending bool) Home {
	h.Copies = slices.Clone(h.Copies)
	if i := slices.IndexFunc(h.Copies, func(c Copy) bool { return c.Node == h.Owner }); i >= 0 {
		h.Copies[i].Behind = isPending && !h.Replicated()
	}
	return h
}

// Voters returns the IDs of the nodes whose copies vote.
func (h Home) Voters() (nodes []string) {
	for _, c := range h.Copies {
		if c.Voter {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// GuestBoot returns the boot ID under which the guest appears in [View.HomeLiveness].
func (h Home) GuestBoot() string { return h.Boot + "." + strconv.FormatUint(h.Term, 10) }

// homeTable is ordered by ID and never modified in place. It is nil until the first row is written.
type homeTable []Home

func (t homeTable) find(id string) (int, bool) {
	return slices.BinarySearchFunc(t, id, func(h Home, id string) int { return strings.Compare(h.ID, id) })
}

// of returns the ID of a node's own home, or "" if the node has lost its home and has no new one yet. It never returns
// the same ID for two nodes, which would make the liveness epoch depend on the order of a map.
func (t homeTable) of(node string) string {
	id := node
	for _, h := range t {
		if h.Owner == node && !h.Adopted {
			return h.ID
		} else if h.Owner == node || h.ID == node {
			id = ""
		}
	}
	return id
}

// UsesHomes reports whether the table of homes has ever had a row.
func (v View) UsesHomes() bool { return v.s.homes != nil }

// Homes returns all rows of the table, ordered by ID. The caller must not modify them.
func (v View) Homes() []Home { return v.s.homes }

// Home returns the row of a home.
func (v View) Home(id string) (Home, bool) {
	if i, found := v.s.homes.find(id); found {
		return v.s.homes[i], true
	}
	return Home{}, false
}

// HomeOf returns the ID of a node's own home, or "" if that has been adopted and the node has no new one yet.
func (v View) HomeOf(node string) string { return v.s.homes.of(node) }

// TiebreakerHosts reports whether the node that serves a home is the tiebreaker.
func (v View) TiebreakerHosts(home string) bool { return v.HostOf(home) == v.Liveness().Tiebreaker }

// HostOf returns the ID of the node that serves a home, or "" if none does. It treats an ID without a row as the ID of a
// node with its first home.
func (v View) HostOf(home string) string {
	h, found := v.Home(home)
	switch {
	case !found && v.HomeOf(home) == home:
		return home
	case h.Retired || h.Adopted && h.Boot == "":
		return ""
	}
	return h.Host
}

// HomeIDs returns the IDs of all homes that are neither retired nor pending: the members' homes, and the homes that await
// or are in adoption.
func (s *Store) HomeIDs() (ids []string) {
	v := s.View()
	for _, m := range s.servers() {
		id := v.HomeOf(string(m.ID))
		if row, _ := v.Home(id); id != "" && !row.IsPending() {
			ids = append(ids, id)
		}
	}
	for _, h := range v.Homes() {
		if (h.Replicated() || h.Adopted && !h.Retired) && !slices.Contains(ids, h.ID) {
			ids = append(ids, h.ID)
		}
	}
	return ids
}

// HomeLiveness returns the liveness record by home instead of by node. Its epoch advances whenever its content changes.
// The caller must not modify its map.
func (v View) HomeLiveness() Liveness { return v.s.homeLiveness() }

func (s *state) homeLiveness() Liveness {
	if len(s.homes) == 0 {
		return s.marks
	}
	m := Liveness{Epoch: s.marks.Epoch, Up: make(map[string]Incarnation, len(s.marks.Up))}
	if node := s.marks.Tiebreaker; node != "" {
		m.Tiebreaker = s.homes.of(node)
	}
	for node, life := range s.marks.Up {
		if id := s.homes.of(node); id != "" {
			m.Up[id] = life
		}
	}
	for _, h := range s.homes {
		if host := s.marks.Up[h.Host]; h.Adopted && !h.Retired && h.Boot != "" && h.Boot == host.Boot {
			m.Up[h.ID] = Incarnation{Since: max(h.Since, host.Since), Boot: h.GuestBoot(), Guest: true}
		}
	}
	return m
}

type putHome struct {
	Home Home `json:"home"`
	Max  int  `json:"max"`
	// Current is the owner's home as the proposer saw it. The network can delay a write until its home has been retired
	// and deleted. Without this, the write would bring that home back in place of the owner's new one.
	Current *string `json:"current,omitempty"`
}

// PutHome stores a home's row. A new row replaces the owner's previous home, which then awaits adoption. Errors:
// [ErrExists] if the stored row has a higher term, is retired, or is adopted while h is not; [ErrNotFound] if a new
// row is adopted, its owner is not a member, or the owner's home has changed meanwhile; [ErrLimit]; [ErrInvalid].
func (s *Store) PutHome(ctx context.Context, h Home) error {
	if err := firstOf(checkName("home ID", h.ID, maxName), checkName("owner", h.Owner, maxName), checkText("host", h.Host, maxName),
		checkText("boot", h.Boot, maxName)); err != nil {
		return err
	}
	if len(h.Voters()) == 0 || len(h.Copies) > maxMembers {
		return invalid("a home needs at least one voting copy, and at most %d copies", maxMembers)
	}
	return s.do(ctx, cmdPutHome, putHome{h, maxHomes, new(s.View().HomeOf(h.Owner))})
}

func (s *state) putHome(c *putHome) (outcome, changes) {
	h := c.Home
	i, found := s.homes.find(h.ID)
	t := slices.Clone(s.homes)
	if found {
		old := t[i]
		if old.Retired || h.Term < old.Term || h.Owner != old.Owner || old.Adopted && !h.Adopted {
			return exists, 0
		}
		h.Since = old.Since
		if h.Adopted && (h.Boot != old.Boot || h.Term != old.Term) {
			h.Since = s.marks.Epoch + 1
		}
		t[i], s.homes = h, t
		return done, changed(Homes)
	}
	if _, isMember := tree.Get(s.members, h.Owner); !isMember || h.Adopted || c.Current != nil && *c.Current != s.homes.of(h.Owner) {
		return notFound, 0
	}
	if len(t) >= c.Max {
		return tooMany, 0
	}
	for k, old := range t {
		if old.Owner == h.Owner && !old.Adopted {
			t[k].Adopted, t[k].Host, t[k].Retired = true, "", !old.Replicated()
		}
	}
	s.homes = slices.Insert(t, i, h)
	return done, changed(Homes)
}

// settleHomes follows a change to the homes or the members since the state before. It gives up the homes that have no
// copy on any member, deletes the retired rows that are no longer needed, and starts a liveness epoch if a home has come
// or gone.
func (s *state) settleHomes(before *state) changes {
	if len(s.homes) == 0 {
		return 0
	}
	isMember := func(node string) bool {
		_, ok := tree.Get(s.members, node)
		return ok
	}
	kept := make(homeTable, 0, len(s.homes))
	for _, h := range s.homes {
		if !slices.ContainsFunc(h.Voters(), isMember) {
			h.Adopted, h.Retired = true, true
		}
		// Without a row, the owner would appear to have its first home again.
		if own := s.homes.of(h.Owner); !h.Retired || isMember(h.Owner) && (own == "" || own == h.ID) {
			kept = append(kept, h)
		}
	}
	s.homes = kept
	if s.marks.Epoch == 0 || maps.Equal(before.homeLiveness().Up, s.homeLiveness().Up) {
		return changed(Homes)
	}
	s.marks.Epoch++
	return changed(Homes) | changed(LivenessTable)
}
