package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Marker files in the data directory, which carry a membership change across a restart.
const (
	leftFile    = "left"    // the node has left; at its next start it asks to rejoin, and never forms a cluster
	removedFile = "removed" // the node was removed, according to the node at the address in the file
	joiningFile = "joining" // the node has deleted its metadata in order to join the node named in the file
)

// retiredMark is the content of leftFile. Earlier releases left the file empty.
const retiredMark = "retired"

func (c *Cluster) hasMarker(name string) bool {
	_, err := os.Stat(filepath.Join(c.o.Dir, name))
	return err == nil
}

func (c *Cluster) writeMarker(name, text string) error {
	if err := atomicfile.WriteFile(filepath.Join(c.o.Dir, name), []byte(text+"\n"), 0o600); err != nil {
		return fmt.Errorf("update the data directory: %w", err)
	}
	return nil
}

func (c *Cluster) removeMarker(name string) error {
	if err := os.Remove(filepath.Join(c.o.Dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("update the data directory: %w", err)
	}
	return nil
}

// WaitsForPeers reports whether a node without metadata must wait for other nodes instead of forming a single-node cluster. See
// raftstore.Options.Wait.
func WaitsForPeers(discovery, dir string) bool {
	_, err := os.Stat(filepath.Join(dir, joiningFile))
	return err == nil || discovery != Manual
}

// hostOf returns the host part of a node name.
func hostOf(node string) string {
	_, host, _ := strings.Cut(node, "@")
	return host
}

// addressOf returns the cluster address for name@host, name@host:port or host:port.
func addressOf(seed string) string {
	host := seed
	if _, after, is := strings.Cut(seed, "@"); is {
		host = after
	}
	if h, p, err := net.SplitHostPort(host); err == nil {
		return net.JoinHostPort(h, p)
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), DefaultPort)
}

// seedName returns the node name in a seed, without the port.
func seedName(seed string) string {
	name, host, is := strings.Cut(seed, "@")
	if !is {
		return ""
	}
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return name + "@" + host
}

// discoveryAddresses returns the addresses at which other nodes may be listening.
func (c *Cluster) discoveryAddresses(ctx context.Context) ([]string, error) {
	var out []string
	switch c.o.Discovery {
	case Static:
		for _, s := range c.o.Seeds {
			if seedName(s) != c.o.Node {
				out = append(out, addressOf(s))
			}
		}
	case DNS:
		if c.o.DNSType == "srv" {
			_, rows, err := net.DefaultResolver.LookupSRV(ctx, "", "", c.o.DNSName)
			if err != nil {
				return nil, err
			}
			for _, r := range rows {
				out = append(out, net.JoinHostPort(strings.TrimSuffix(r.Target, "."), strconv.Itoa(int(r.Port))))
			}
			break
		}
		hosts, err := net.DefaultResolver.LookupHost(ctx, c.o.DNSName)
		if err != nil {
			return nil, err
		}
		_, port, err := net.SplitHostPort(c.address)
		if err != nil {
			port = DefaultPort
		}
		for _, h := range hosts {
			out = append(out, net.JoinHostPort(h, port))
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// maxProbes limits the addresses of one discovery round. It allows two for each member.
const maxProbes = 128

// probeAll probes the addresses concurrently. It returns each responding node once, and the addresses that failed.
func (c *Cluster) probeAll(ctx context.Context, addresses []string) (found []api.PeerState, failed []unreachable) {
	if len(addresses) > maxProbes {
		addresses = addresses[:maxProbes]
	}
	probeCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	states, errs := make([]api.PeerState, len(addresses)), make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, a := range addresses {
		wg.Go(func() { states[i], errs[i] = c.probe(probeCtx, a) })
	}
	wg.Wait()
	for i, s := range states {
		switch {
		case errs[i] != nil:
			if _, is := errors.AsType[*RefusedError](errs[i]); is {
				c.reportRefusal(addresses[i], errs[i])
			}
			failed = append(failed, unreachable{addresses[i], describeError(errs[i])})
		case s.Id != c.self && !slices.ContainsFunc(found, func(o api.PeerState) bool { return o.Id == s.Id }):
			found = append(found, s)
		}
	}
	return found, c.omitKnownAddresses(ctx, found, failed)
}

// omitKnownAddresses removes the failed addresses that belong to this node or to a node that was found. DNS may return
// addresses on which a node does not listen, such as its IPv6 address.
func (c *Cluster) omitKnownAddresses(ctx context.Context, found []api.PeerState, failed []unreachable) []unreachable {
	if len(failed) == 0 || c.o.Discovery != DNS {
		return failed
	}
	var mutex sync.Mutex
	theirs := map[string]bool{}
	var wg sync.WaitGroup
	for _, s := range append([]api.PeerState{{Name: c.o.Node, Address: c.address}}, found...) {
		host, port, err := net.SplitHostPort(s.Address)
		if err != nil {
			continue
		}
		for _, host := range []string{host, hostOf(s.Name)} {
			wg.Go(func() {
				addresses, err := net.DefaultResolver.LookupHost(ctx, host)
				if err != nil {
					return // its failed addresses stay in the list
				}
				mutex.Lock()
				defer mutex.Unlock()
				for _, a := range addresses {
					theirs[net.JoinHostPort(a, port)] = true
				}
			})
		}
	}
	wg.Wait()
	return slices.DeleteFunc(failed, func(s unreachable) bool { return theirs[s.address] })
}

// discover makes one attempt to join an existing cluster or to form a new one. The note says what the node is waiting
// for.
func (c *Cluster) discover(ctx context.Context) (note string, err error) {
	addresses, err := c.discoveryAddresses(ctx)
	if err != nil {
		return "cannot resolve cluster.dns.name: " + describeError(err), nil
	}
	found, failed := c.probeAll(ctx, addresses)
	c.setRoster(c.hashRoster(found))
	members, leaders := c.selectMembers(found), map[string]bool{}
	for _, s := range members {
		if s.Leader != nil {
			leaders[*s.Leader] = true
		}
	}
	switch {
	case len(leaders) > 1:
		return "the discovered nodes report different leaders: an election is in progress, or they are in separate clusters (run lacewing ctl alerts on each)", nil
	case len(leaders) == 1:
		for _, s := range members {
			if s.Leader != nil {
				return "joining the cluster of " + s.Name, c.requestAdmission(ctx, s.Id, false)
			}
		}
	case len(members) > 0:
		return "the cluster of " + members[0].Name + " has no leader", nil
	case c.rejoining.Load():
		note := "this node has left its cluster and cannot find a member to rejoin"
		if len(failed) > 0 {
			note += ": cannot reach " + formatUnreachable(failed)
		}
		return note, nil
	}
	return c.bootstrap(found, failed)
}

// hashRoster returns a hash of the names of the founding nodes, which lets nodes check that they agree on them. It
// returns "" if this node is not a seed, or if DNS discovery has not found enough nodes.
func (c *Cluster) hashRoster(found []api.PeerState) string {
	var names []string
	switch c.o.Discovery {
	case Static:
		for _, s := range c.o.Seeds {
			names = append(names, seedName(s))
		}
		if !slices.Contains(names, c.o.Node) {
			return ""
		}
	case DNS:
		if names = c.foundingNames(found); names == nil {
			return ""
		}
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(names), "\n")))
	return hex.EncodeToString(sum[:])
}

// foundingNames returns the founding nodes for DNS discovery: the first Options.Expect names in sort order. It returns
// nil until that many nodes have been found.
func (c *Cluster) foundingNames(found []api.PeerState) []string {
	names := []string{c.o.Node}
	for _, s := range found {
		names = append(names, s.Name)
	}
	if len(names) < c.o.Expect {
		return nil
	}
	slices.Sort(names)
	return names[:c.o.Expect]
}

func (c *Cluster) setRoster(r string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.roster = r
}

// bootstrap forms a new cluster once all founding nodes are reachable, have no metadata and agree on the roster. Only
// the node with the lowest name does so. An unreachable node blocks this, because it may hold the data of an existing
// cluster.
func (c *Cluster) bootstrap(found []api.PeerState, failed []unreachable) (string, error) {
	store := c.store.Load()
	own := c.hashRoster(found)
	if own == "" {
		if c.o.Discovery == Static && len(failed) > 0 {
			return "this node is not in cluster.static.seeds, and has found no cluster to join: cannot reach " + formatUnreachable(failed), nil
		}
		if c.o.Discovery == Static {
			return "this node is not in cluster.static.seeds, and the seeds have not formed a cluster yet", nil
		}
		note := fmt.Sprintf("found %d of %d nodes", len(found)+1, c.o.Expect)
		if len(failed) > 0 {
			note += "; cannot reach " + formatUnreachable(failed)
		}
		return note, nil
	}
	var first []string // nil means all discovered nodes
	if c.o.Discovery == DNS {
		first = c.foundingNames(found)
	}
	names := map[string]bool{c.o.Node: true}
	lowest, members := c.o.Node, []raftstore.Member{c.ownRecord()}
	for _, s := range found {
		switch {
		case !s.Empty:
			return "node " + s.Name + " has data from an earlier cluster, but no member of that cluster was found", nil
		case names[s.Name]:
			return "two nodes have the name " + s.Name, nil
		case s.Roll == "":
			return "node " + s.Name + " has not discovered all founding nodes yet", nil
		case s.Roll != own:
			return "node " + s.Name + " expects a different set of founding nodes", nil
		}
		names[s.Name] = true
		lowest = min(lowest, s.Name)
		if first == nil || slices.Contains(first, s.Name) {
			members = append(members, raftstore.Member{ID: s.Id, Name: s.Name, Tiebreaker: c.helloOf(s.Id).Tiebreaker})
		}
	}
	for _, m := range members {
		if err := checkOnlyTiebreaker(m, members); err != nil {
			return "", err
		}
	}
	if len(failed) > 0 {
		return "waiting for " + formatUnreachable(failed), nil
	}
	if c.o.Discovery == Static {
		for _, s := range c.o.Seeds {
			if !names[seedName(s)] {
				return "waiting for " + seedName(s) + ": a node with a different name responds at its address", nil
			}
		}
	}
	if !store.IsEmpty() || lowest != c.o.Node {
		return "waiting for node " + lowest + " to form the cluster", nil
	}
	slices.SortFunc(members, func(a, b raftstore.Member) int { return strings.Compare(a.Name, b.Name) })
	if err := store.Form(members); err != nil {
		return "", err
	}
	c.log.Info("cluster formed", "members", len(members))
	return "", nil // the empty note restarts the grace period for the first election
}
