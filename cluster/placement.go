package cluster

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
)

// AutoCopies is the value of cluster.replication.copies that derives the number of copies from the cluster's size.
const AutoCopies = "auto"

// copiesFor returns the number of copies that a setting asks for in a cluster of the given size, and how many of them
// are possible. Both are odd, because an even number tolerates no more failures than the odd number below it.
func copiesFor(setting string, members int) (wanted, possible int) {
	most := 1
	switch {
	case members >= 5:
		most = 5
	case members >= 3:
		most = 3
	}
	switch setting {
	case AutoCopies:
		return most, most
	case "3":
		return 3, min(3, most)
	case "5":
		return 5, most
	}
	return 1, 1
}

// A candidate is a member that could store a copy of a home.
type candidate struct {
	id, rack string
	holds    bool // it has a copy already
	up       bool
	overdue  bool // it has been down for longer than cluster.replication.replace_after
}

// place returns up to n nodes for the copies of a home, sorted by ID. The host is always one of them. In order of
// precedence, it replaces overdue nodes, gives no rack a quorum, and leaves copies where they are.
func place(home, host string, n int, members []candidate) []string {
	members = slices.Clone(members)
	rank := func(c candidate) int {
		switch {
		case c.id == host:
			return 0
		case c.holds && c.up:
			return 1
		case c.holds:
			return 2
		}
		return 3
	}
	slices.SortFunc(members, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(registry.Affinity(home, b.id), registry.Affinity(home, a.id)))
	})
	var chosen []string
	inRack := map[string]int{}
	choose := func(eligible func(candidate) bool) {
		for _, c := range members {
			if len(chosen) < n && !slices.Contains(chosen, c.id) && eligible(c) {
				chosen = append(chosen, c.id)
				inRack[c.rack]++
			}
		}
	}
	for perRack := 1; perRack <= n; perRack++ {
		choose(func(c candidate) bool {
			return c.id == host || (c.up || c.holds && !c.overdue) && (c.rack == "" || inRack[c.rack] < max(perRack, n/2))
		})
	}
	choose(func(c candidate) bool { return c.holds }) // there is no spare node
	slices.Sort(chosen)
	return chosen
}

// rackWithQuorum returns the rack whose loss would leave the given voters without a quorum, or "".
func rackWithQuorum(voters []string, racks map[string]string) string {
	inRack := map[string]int{}
	for _, node := range voters {
		if rack := racks[node]; rack != "" {
			if inRack[rack]++; len(voters)-inRack[rack] < quorumOf(len(voters)) {
				return rack
			}
		}
	}
	return ""
}

func quorumOf(voters int) int { return voters/2 + 1 }
