package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// HomeOptions describe an engine that runs on this node. All fields except Term are required.
type HomeOptions struct {
	ID       string
	Engine   *engine.Engine
	Driver   *transport.Driver
	Minority string        // see registry.Options
	Term     func() uint64 // the term of a replicated journal
}

// A Home connects an engine to the other homes of the cluster. It is either the node's own engine or a guest, which
// runs on the journal of a lost node. Links, the registry and moves address homes, not nodes.
type Home struct {
	Registry *registry.Registry
	Links    *Links

	c     *Cluster
	o     HomeOptions
	guest bool
	open  atomic.Bool // see Open
	view  viewState
}

// NewHome returns the node's own home, and starts its registry, which the caller must close.
func (c *Cluster) NewHome(o HomeOptions) *Home {
	h := c.newHome(o, c.boot)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = h
	return h
}

func (c *Cluster) newHome(o HomeOptions, boot string) *Home {
	if o.Term == nil {
		o.Term = func() uint64 { return 0 }
	}
	s := c.store.Load()
	h := &Home{c: c, o: o, guest: boot != c.boot}
	h.Links = &Links{c: c, home: h}
	h.Registry = registry.New(registry.Options{
		Self: o.ID, Boot: boot, Sessions: o.Engine, Calls: homeCalls{c, h}, ClockCorrection: c.ClockCorrection,
		Liveness:   func() raftstore.Liveness { return s.View().HomeLiveness() },
		Changed:    func() <-chan struct{} { return s.Watch(raftstore.LivenessTable) },
		HoldsLease: c.HoldsLease, QuorumLost: c.hasFailedToReachQuorum, Members: s.HomeIDs,
		Home:     func(id string) raftstore.Home { row, _ := s.View().Home(id); return row },
		RulesOut: func(home, clientID string) bool { return rulesOut(s.View(), home, clientID, time.Now()) },
		IsHosted: func(home string) bool { return c.isAlive(s.View().HostOf(home)) },
		Minority: o.Minority, Logger: c.log,
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.homes[o.ID] = h
	return h
}

// Open lets the home exchange links and calls with other homes. Everything that its engine has loaded must be committed.
func (h *Home) Open() { h.open.Store(true) }

// withdraw makes the home unreachable for new links and calls.
func (h *Home) withdraw() {
	h.open.Store(false)
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	if h.c.homes[h.o.ID] == h {
		delete(h.c.homes, h.o.ID)
	}
}

var errNotServing = errors.New("the node is not serving clients yet")

// localHome returns the open home with the given ID on this node.
func (c *Cluster) localHome(id string) (*Home, error) {
	c.mu.Lock()
	h, starting := c.homes[id], c.own == nil
	c.mu.Unlock()
	switch {
	case h == nil && !starting:
		return nil, fmt.Errorf("this node does not host the home %s", id)
	case h == nil || !h.open.Load():
		return nil, errNotServing
	}
	return h, nil
}

// checkHost returns an error unless the node may speak for the home. This fences an engine whose home has been adopted
// or restarted: it cannot commit, but it could still send what its successor has already delivered.
func (c *Cluster) checkHost(home, node, term string) error {
	n, err := strconv.ParseUint(cmp.Or(term, "0"), 10, 64)
	if err != nil {
		return fmt.Errorf("invalid term: %w", err)
	}
	v := c.store.Load().View()
	if v.HostOf(home) != node {
		return fmt.Errorf("node %s is not the host of the home %s", c.nameOf(node), home)
	}
	if row, _ := v.Home(home); n < row.Term {
		return fmt.Errorf("term %d of the home %s has been superseded by term %d", n, home, row.Term)
	}
	return nil
}

// The headers of a call between homes. They are omitted between unreplicated homes that have their nodes' IDs.
const (
	fromHomeHeader = "Lacewing-From-Home"
	toHomeHeader   = "Lacewing-To-Home"
	termHeader     = "Lacewing-Term"
)

// A homeAddress names the two ends of a call or a link, and the term of the end that began it. Empty IDs stand for the
// IDs of the nodes.
type homeAddress struct{ from, to, term string }

type addressKey struct{}

// withHomeAddress makes a request's homeAddress available to [Cluster.Callee].
func withHomeAddress(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from := r.Header.Get(fromHomeHeader); from != "" {
			a := homeAddress{from, r.Header.Get(toHomeHeader), r.Header.Get(termHeader)}
			r = r.WithContext(context.WithValue(r.Context(), addressKey{}, a))
		}
		next.ServeHTTP(w, r)
	})
}

// resolve checks an address that was received from a node. It returns the ID of the sending home, and the addressed home.
func (c *Cluster) resolve(a homeAddress, node string) (from string, to *Home, err error) {
	if to, err = c.localHome(cmp.Or(a.to, c.self)); err != nil {
		return "", nil, err
	}
	from = cmp.Or(a.from, node)
	return from, to, c.checkHost(from, node, a.term)
}

// Call identifies the two ends of a call between homes.
type Call struct {
	From     string             // ID of the calling home
	Engine   *engine.Engine     // of the called home
	Registry *registry.Registry // likewise
}

// Callee returns the ends of a request that arrived on the cluster port. After an error, the caller should try again
// later.
func (c *Cluster) Callee(ctx context.Context) (Call, error) {
	peer, _ := PeerOf(ctx)
	a, _ := ctx.Value(addressKey{}).(homeAddress)
	from, to, err := c.resolve(a, peer.ID)
	if err != nil {
		return Call{}, err
	}
	return Call{From: from, Engine: to.o.Engine, Registry: to.Registry}, nil
}

// call is like Cluster.call, but sends the request to the current host of another home.
func (h homeCalls) call(to string, out any, f func(*api.APIClient) (*http.Response, error)) error {
	node := h.c.store.Load().View().HostOf(to)
	if node == "" {
		return fmt.Errorf("%w: the home %s has no host", ErrUnavailable, to)
	}
	from, term := h.from.o.ID, h.from.o.Term()
	if from == h.c.self && to == node && term == 0 {
		return h.c.call(node, out, f)
	}
	release := func() {}
	defer func() { release() }()
	return h.c.call(node, out, func(cl *api.APIClient) (*http.Response, error) {
		cl.RequestEditors = append(cl.RequestEditors, func(ctx context.Context, r *http.Request) error {
			ctx, release = h.c.whileHosted(ctx, to, node)
			*r = *r.WithContext(ctx)
			r.Header.Set(fromHomeHeader, from)
			r.Header.Set(toHomeHeader, to)
			r.Header.Set(termHeader, strconv.FormatUint(term, 10))
			return nil
		})
		return f(cl)
	})
}

// hostCheckInterval is how often a slow call checks that it still goes to the right node.
const hostCheckInterval = 200 * time.Millisecond

// whileHosted returns a context that ends when the node no longer hosts the home. A call to a paused or partitioned host
// would otherwise hold its client up long after the adoption.
func (c *Cluster) whileHosted(ctx context.Context, home, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(hostCheckInterval, func() {
		for c.store.Load().View().HostOf(home) == node {
			select {
			case <-ctx.Done():
				return
			case <-time.After(hostCheckInterval):
			}
		}
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
