package realcluster

import (
	"errors"
	"fmt"
	"strings"
)

// Probe checks that ip and nft are installed, and can build a network with a filter.
func Probe() error {
	n, err := newNetwork(1)
	if err == nil {
		err = n.Filter(map[Pair]string{{}: Drop})
		n.close()
	}
	if err != nil {
		return fmt.Errorf("%w: %s", ErrUnavailable, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return nil
}

// Pair is one direction between two hosts.
type Pair struct{ From, To int }

// Packet filters, as nftables statements.
const (
	Drop      = "drop"
	Reject    = "meta l4proto tcp reject with tcp reset"
	DropLarge = "meta length > 1450 drop" // as a tunnel with a wrong MTU does
)

// Lose returns a filter that drops the given percentage of packets.
func Lose(percent int) string { return fmt.Sprintf("numgen random mod 100 < %d drop", percent) }

// Filter sets filters between hosts. They never affect the connections of the test's process.
func (n *Network) Filter(filters map[Pair]string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := map[int]bool{}
	for p, f := range filters {
		n.filters[p], changed[p.To] = f, true
	}
	return n.apply(changed)
}

// Heal removes all filters.
func (n *Network) Heal() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := map[int]bool{}
	for p := range n.filters {
		changed[p.To] = true
	}
	clear(n.filters)
	return n.apply(changed)
}

// apply replaces the nftables rules of the given hosts, atomically for each host. n.mu is held.
func (n *Network) apply(hosts map[int]bool) error {
	var errs []error
	for i := range hosts {
		var b strings.Builder
		b.WriteString("add table ip faults\ndelete table ip faults\ntable ip faults {\nchain input {\ntype filter hook input priority 0;\n")
		for p, f := range n.filters {
			if p.To == i {
				fmt.Fprintf(&b, "ip saddr %s %s\n", n.Address(p.From), f)
			}
		}
		b.WriteString("}\n}\n")
		errs = append(errs, n.Hosts[i].In(func() error { return Tool(b.String(), "nft", "-f", "-") }))
	}
	return errors.Join(errs...)
}
