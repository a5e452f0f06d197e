//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/netns"
)

// probe checks that ip and nft are installed and can build a network.
func probe() error {
	for _, name := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("%w: %v", netns.ErrUnavailable, err)
		}
	}
	n, err := newNetwork(1)
	if err == nil {
		err = errors.Join(n.cut(pair{0, 0}, drop), n.redirect(pair{0, 0}, 1))
		n.close()
	}
	if err != nil {
		return fmt.Errorf("%w: %s", netns.ErrUnavailable, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return nil
}

// pair is one direction between two hosts.
type pair struct{ from, to int }

// Packet filters, as nftables statements.
const (
	drop   = "drop"
	reject = "meta l4proto tcp reject with tcp reset"
)

// lose returns a filter that drops the given percentage of packets.
func lose(percent int) string { return fmt.Sprintf("numgen random mod 100 < %d drop", percent) }

// network has the filters between its hosts. They never affect the connections of the test process.
type network struct {
	*netns.Network

	mu        sync.Mutex
	filters   map[pair]string
	redirects map[pair]int // local port that receives the connections to the cluster port instead
	proxies   []*proxy
}

// clusterPort is the port on which every node listens for its peers.
const clusterPort = 5370

// newNetwork creates a network with size hosts.
func newNetwork(size int) (*network, error) {
	hosts, err := netns.New(size)
	if err != nil {
		return nil, err
	}
	return &network{Network: hosts, filters: map[pair]string{}, redirects: map[pair]int{}}, nil
}

func (n *network) close() {
	for _, p := range n.proxies {
		p.close()
	}
	n.Close()
}

// cut sets the filter for one direction.
func (n *network) cut(p pair, filter string) error { return n.filter(map[pair]string{p: filter}) }

// filter sets several filters. An empty string removes a filter.
func (n *network) filter(filters map[pair]string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := map[int]bool{}
	for p, f := range filters {
		if n.filters[p] == f {
			continue
		}
		n.filters[p] = f
		changed[p.to] = true
	}
	return n.apply(changed)
}

// heal removes all filters.
func (n *network) heal() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := map[int]bool{}
	for p := range n.filters {
		changed[p.to] = true
	}
	clear(n.filters)
	return n.apply(changed)
}

// redirect sends new cluster connections in one direction to a port of the test process. Port 0 removes the
// redirection.
func (n *network) redirect(p pair, port int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.redirects[p] = port
	return n.apply(map[int]bool{p.from: true})
}

// apply replaces the nftables rules of the given hosts, atomically for each host. n.mu is held.
func (n *network) apply(hosts map[int]bool) error {
	var errs []error
	for _, i := range slices.Sorted(maps.Keys(hosts)) {
		var b strings.Builder
		b.WriteString("add table ip faults\ndelete table ip faults\ntable ip faults {\n")
		b.WriteString("chain input {\ntype filter hook input priority 0;\n")
		for p, f := range n.filters {
			if p.to == i && f != "" {
				fmt.Fprintf(&b, "ip saddr %s %s\n", n.Address(p.from), f)
			}
		}
		b.WriteString("}\nchain output {\ntype nat hook output priority -100;\n")
		for p, port := range n.redirects {
			if p.from == i && port != 0 {
				fmt.Fprintf(&b, "ip daddr %s tcp dport %d dnat to %s:%d\n", n.Address(p.to), clusterPort, n.Here(), port)
			}
		}
		b.WriteString("}\n}\n")
		errs = append(errs, n.Hosts[i].In(func() error { return netns.Tool(b.String(), "nft", "-f", "-") }))
	}
	return errors.Join(errs...)
}

// slow delays the traffic, in both directions, of all future connections from p.from to p.to.
func (n *network) slow(p pair, delay time.Duration) error {
	x, err := newProxy(n.Here()+":0", fmt.Sprintf("%s:%d", n.Address(p.to), clusterPort), delay)
	if err != nil {
		return err
	}
	n.proxies = append(n.proxies, x)
	return n.redirect(p, x.port())
}
