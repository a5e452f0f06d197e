package admin

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Timeouts for calls to other nodes. A node that is known to be down is not called at all.
const (
	broadcastTimeout = time.Second      // for a query to all nodes; a slower node is omitted
	nodeTimeout      = 5 * time.Second  // for a query to one node, or an action on a client
	changeTimeout    = 10 * time.Second // for a change on a node
)

// Absent collects the caveats of a response: nodes that did not respond, metadata that may be stale, and a ban that had
// already expired. It is safe for concurrent use.
type Absent struct {
	mu    sync.Mutex
	names []string // guarded by mu: sorted
	stale bool     // guarded by mu
	ended bool     // guarded by mu
}

type absentKey struct{}

// WithAbsent returns a context in which operations record their caveats, and the Absent that collects them.
func WithAbsent(ctx context.Context) (context.Context, *Absent) {
	a := &Absent{}
	return context.WithValue(ctx, absentKey{}, a), a
}

// Names returns the sorted names of the nodes that have not responded.
func (a *Absent) Names() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.names)
}

// Stale reports whether the response may miss a change that was acknowledged before the request.
func (a *Absent) Stale() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.stale
}

// NoteStale records that the response may miss the latest changes.
func NoteStale(ctx context.Context) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.stale = true
	}
}

// Ended reports whether the request created a ban that had already expired.
func (a *Absent) Ended() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ended
}

func noteEnded(ctx context.Context) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.ended = true
	}
}

func (a *Absent) add(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, found := slices.BinarySearch(a.names, name); !found {
		a.names = slices.Insert(a.names, at, name)
	}
}

// omitNode records that a node is missing from the response.
func (s *Service) omitNode(ctx context.Context, n Node, err error) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.add(n.Name())
	}
	level := slog.LevelDebug
	if KindOf(err) == Internal {
		level = slog.LevelWarn
	}
	s.log.Log(ctx, level, "node omitted from a response", "node", n.Name(), "err", err)
}

// unreachable reports whether err means that a remote node could not be queried, as opposed to a result of the query.
func (s *Service) unreachable(n Node, err error) bool {
	k := KindOf(err)
	return err != nil && n != s.local && (k == NodeDown || k == Internal)
}

// nodeResult is the result that one node returned.
type nodeResult[T any] struct {
	node  Node
	Value T
}

// gather queries the nodes concurrently, waits at most wait, and returns the results in node order. Remote nodes that
// do not respond are omitted and recorded in ctx. Of any other errors, the first in node order is returned.
func gather[T any](ctx context.Context, s *Service, nodes []Node, wait time.Duration, ask func(context.Context, Node) (T, error)) ([]nodeResult[T], error) {
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	values, errs := make([]T, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { values[i], errs[i] = ask(limited, n) })
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	all := make([]nodeResult[T], 0, len(nodes))
	for i, n := range nodes {
		switch {
		case s.unreachable(n, errs[i]):
			s.omitNode(ctx, n, errs[i])
		case errs[i] != nil:
			return nil, errs[i]
		default:
			all = append(all, nodeResult[T]{n, values[i]})
		}
	}
	return all, nil
}

// onOwner runs an action on all nodes concurrently and succeeds if any node succeeds. A node that does not own the
// target must fail with the kind absent. If no node succeeds, unreachable nodes are omitted, but a node that timed out
// may have acted, so the result is then NodeDown.
func (s *Service) onOwner(ctx context.Context, absent Kind, act func(context.Context, Node) error) error {
	nodes := s.nodes()
	if len(nodes) == 1 {
		return act(ctx, nodes[0])
	}
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if errs[i] = act(limited, n); errs[i] == nil {
				time.AfterFunc(broadcastTimeout, cancel) // the remaining nodes are not expected to own the target
			}
		})
	}
	wg.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var none, timedOut error
	for i, n := range nodes {
		switch err := errs[i]; {
		case errors.Is(err, &Error{Kind: absent}):
			none = err
		case errors.Is(err, context.DeadlineExceeded):
			timedOut = err
		case s.unreachable(n, err):
			s.omitNode(ctx, n, err)
		default:
			return err
		}
	}
	if timedOut != nil {
		return timedOut
	}
	return none
}

// onNode runs a change on the named node. Errors: UnknownNode, NodeDown.
func (s *Service) onNode(ctx context.Context, name string, act func(context.Context, Node) error) error {
	n, err := s.node(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return act(ctx, n)
}
