package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file reaches a node whose host name does not lead to it, as when a pod has a new address and DNS caches still have the
// old one. The node's source, which is the IP address from which it last connected, is then tried too.

// sourceDelay is how long a host name may take before the source is tried. An old address usually does not answer at all.
const sourceDelay = 200 * time.Millisecond

// A connector opens a TCP connection.
type connector func(context.Context) (net.Conn, error)

func (m *mux) connectTo(address string) connector {
	return func(ctx context.Context) (net.Conn, error) { return m.sockets.DialContext(ctx, "tcp", address) }
}

// withFallback returns a connector that also tries fallback if first fails or is slow. If both fail, it returns the error of
// first: a source may belong to a NAT gateway, whose refusal does not mean that the node is gone.
func withFallback(first, fallback connector) connector {
	return func(ctx context.Context) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		failed, other := make(chan struct{}), make(chan net.Conn, 1)
		go func() {
			defer close(other)
			select {
			case <-ctx.Done():
				return
			case <-failed:
			case <-time.After(sourceDelay):
			}
			if conn, err := fallback(ctx); err == nil {
				other <- conn
				cancel()
			}
		}()
		conn, err := first(ctx)
		if err == nil {
			cancel()
		} else {
			close(failed)
		}
		switch second := <-other; {
		case second != nil && err != nil:
			return second, nil
		case second != nil:
			second.Close() // nothing was written
		}
		return conn, err
	}
}

func (m *mux) noteSource(id, ip string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.sources) >= maxAddressHints {
		clear(m.sources)
	}
	m.sources[id] = ip
}

func (m *mux) copySources() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.sources)
}

// sourcesFile in the data directory has the sources as they were at the last shutdown. In a rolling restart, the names of all
// other nodes can be stale when the last node returns.
const sourcesFile = "sources"

// saveSources writes the sources of the nodes that are known by a host name.
func (c *Cluster) saveSources() {
	sources := c.mux.copySources()
	maps.DeleteFunc(sources, func(id, _ string) bool { return !slices.ContainsFunc(c.addressesOf(id), hasHostName) })
	if len(sources) == 0 {
		return
	}
	text, _ := json.Marshal(sources) // strings can always be encoded
	if err := atomicfile.WriteFile(filepath.Join(c.o.Dir, sourcesFile), text, 0o600); err != nil {
		c.log.Debug("cannot save the addresses of the other nodes", "err", err)
	}
}

// readSources restores what saveSources has written. Without the file, the node only depends on DNS.
func (c *Cluster) readSources() {
	var sources map[string]string
	if text, err := os.ReadFile(filepath.Join(c.o.Dir, sourcesFile)); err == nil && json.Unmarshal(text, &sources) == nil {
		for id, ip := range sources {
			c.mux.noteSource(id, ip)
		}
	}
}

func hasHostName(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && !isIP(host)
}

// dialAddress connects to a node at one of its addresses, or at its source if that address has a host name.
func (c *Cluster) dialAddress(ctx context.Context, id, address string, p Purpose) (net.Conn, error) {
	dial := func(connect connector) (conn net.Conn, other bool, err error) {
		conn, peer, err := c.mux.dialVia(ctx, address, p, connect)
		if err == nil && peer.ID != id {
			conn.Close()
			c.rememberAddress(peer)
			if p == Heartbeat && peer.Node == c.nameOf(id) && !c.o.Gate.Has(gate.Outside) {
				_, _ = c.sendNotes(ctx, peer.ID, notes{Expected: true}) // the next heartbeat repeats it
			}
			return nil, true, fmt.Errorf("address %s now belongs to node %s with another ID, %s", address, peer.Node, peer.ID)
		}
		return conn, peer.ID != "" && peer.ID != id, err
	}
	connect, viaSource, named := c.mux.connectTo(address), connector(nil), hasHostName(address)
	if source := c.mux.copySources()[id]; named && isIP(source) {
		_, port, _ := net.SplitHostPort(address) // hasHostName has checked it
		viaSource = c.mux.connectTo(net.JoinHostPort(source, port))
		connect = withFallback(connect, viaSource)
	}
	conn, other, err := dial(connect)
	if other && viaSource != nil { // another node has taken over the old address
		if conn, _, err := dial(viaSource); err == nil {
			return conn, nil
		}
	}
	if err != nil && named && p == Heartbeat {
		wake(c.sourceWanted)
	}
	return conn, err
}

// sourceLoop asks another member for the sources of the members that this node cannot reach, until ctx ends. Two nodes that
// both have new addresses would otherwise wait for each other's connection.
func (c *Cluster) sourceLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.sourceWanted:
		}
		members := c.otherMembers()
		alive := slices.DeleteFunc(slices.Clone(members), func(m raftstore.Member) bool { return !c.isAlive(m.ID) })
		if len(alive) == 0 {
			continue
		}
		theirs, _ := c.exchangeNotes(ctx, alive[rand.N(len(alive))].ID) // the next failed heartbeat asks again
		for _, m := range members {
			if ip := theirs.Sources[m.ID]; isIP(ip) && !c.isAlive(m.ID) {
				c.mux.noteSource(m.ID, ip)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(c.o.Heartbeat / 2):
		}
	}
}
