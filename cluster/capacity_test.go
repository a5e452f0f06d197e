package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

func TestFindShortages(t *testing.T) {
	const mb = 1 << 20
	memory := func(limit, used, home int64) func(*nodeLoad) {
		return func(n *nodeLoad) {
			n.MemoryLimit, n.MemoryUsed, n.MemoryLoad, n.homeBytes = limit*mb, used*mb, max(used-16, 0)*mb, home*mb
		}
	}
	store := func(load, room int64) func(*nodeLoad) {
		return func(n *nodeLoad) { n.Store = api.PeerPool{Load: load, Room: room} }
	}
	listener := func(name string, load, room int64) func(*nodeLoad) {
		return func(n *nodeLoad) { n.Listeners = map[string]api.PeerPool{name: {Load: load, Room: room}} }
	}
	for _, tc := range []struct {
		name        string
		nodes       int
		all, others func(*nodeLoad) // others applies to the survivors afterward
		want        []string
	}{
		{"idle on a small board", 3, memory(20, 14, 0), nil, nil},
		{"30% of the memory", 3, memory(1000, 300, 300), nil, nil},
		{"a third of the memory", 3, memory(1000, 336, 304), nil, []string{fmt.Sprint("memory ", 800*mb*100/75-1000*mb)}},
		{"the same on five nodes", 5, memory(1000, 336, 304), nil, nil},
		{"connections that take more than their sessions", 3, memory(1000, 456, 10), nil, []string{fmt.Sprint("memory ", 676*mb*100/60-1000*mb)}},
		{"no adoption without copies", 3, memory(1000, 336, 304), func(n *nodeLoad) { n.mayAdopt = false }, nil},
		{"no memory limit", 3, memory(0, 900, 900), nil, nil},
		{"stores with just enough room", 3, store(40*mb, 20*mb), nil, nil},
		{"stores without it", 3, store(60*mb, 10*mb), nil, []string{fmt.Sprint("store ", 40*mb)}},
		{"nothing to store", 3, store(1000, 0), nil, nil},
		{"stores without a limit", 3, store(60*mb, UnlimitedRoom), nil, nil},
		{"79% of the descriptors", 3, func(n *nodeLoad) { n.Descriptors = api.PeerPool{Load: 790, Room: 210} }, nil, []string{"connections 370"}},
		{"two thirds of a listener", 3, listener("a", 200, 100), nil, nil},
		{"one client more", 3, listener("a", 201, 100), nil, []string{"connections 1"}},
		{"a listener that only the lost node has", 3, listener("a", 201, 100), listener("b", 0, 100), []string{"connections 201"}},
		{"the same without clients", 3, listener("a", 0, 100), listener("b", 0, 100), nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			lost := nodeLoad{mayAdopt: true}
			tc.all(&lost)
			survivor := lost
			if tc.others != nil {
				tc.others(&survivor)
			}
			shortages := findShortages(lost, slices.Repeat([]nodeLoad{survivor}, tc.nodes-1))
			got := convertAll(shortages, func(s api.Shortage) string { return fmt.Sprint(s.Resource, " ", s.Missing) })
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %v, want %v", shortages, tc.want)
			}
		})
	}
}

func TestMemoryShortageNamesEveryNode(t *testing.T) {
	node := func(name string, limitMB int64) nodeLoad {
		return nodeLoad{name: name, MemoryLimit: limitMB << 20, MemoryUsed: 40 << 20, MemoryLoad: 24 << 20}
	}
	const want = "Without a, b and d would lack up to 10 MB of memory, so clients could be locked out. Raise the memory limit of b to 100 MB and of d to 100 MB "
	if got := findShortages(node("a", 70), []nodeLoad{node("b", 70), node("c", 80), node("d", 75)}); len(got) != 1 || !strings.HasPrefix(got[0].Message, want) {
		t.Errorf("got %v, want %s", got, want)
	}
}
