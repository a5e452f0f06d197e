package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// Timeouts for calls to other nodes. A node that is known to be down is not called at all.
const (
	BroadcastTimeout = time.Second      // for a query to all nodes; a slower node is omitted
	NodeTimeout      = 5 * time.Second  // for a query to one node, or an action on a client
	ChangeTimeout    = 10 * time.Second // for a change on a node
)

// Absent collects the caveats of a response: nodes that did not respond or confirm, metadata that may be stale, and a ban that had
// already expired. It is safe for concurrent use.
type Absent struct {
	mu        sync.Mutex
	names     []string // guarded by mu: sorted
	unsettled bool     // guarded by mu
	pending   []string // guarded by mu: sorted
	stale     bool     // guarded by mu
	warnings  []string // guarded by mu
	ended     bool     // guarded by mu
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

// Unsettled reports whether a node that has not responded has not been declared down either, so that a later response may have its
// clients.
func (a *Absent) Unsettled() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.unsettled
}

// IsUnsettled is [Absent.Unsettled] for the calls that the request has made so far.
func IsUnsettled(ctx context.Context) bool {
	a, ok := ctx.Value(absentKey{}).(*Absent)
	return ok && a.Unsettled()
}

// Pending returns the sorted names of the nodes that have not confirmed a change of access.
func (a *Absent) Pending() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.pending)
}

// NotePending records that nodes have not confirmed a change of access.
func NotePending(ctx context.Context, names []string) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pending = slices.Compact(slices.Sorted(slices.Values(append(a.pending, names...))))
	}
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

// NoteEnded records that the request created a ban that had already expired.
func NoteEnded(ctx context.Context) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.ended = true
	}
}

// Warn records something that the caller of a successful operation must know.
func Warn(ctx context.Context, format string, args ...any) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.warnings = append(a.warnings, fmt.Sprintf(format, args...))
	}
}

// WarnAll calls [Warn] for each text.
func WarnAll(ctx context.Context, texts []string) {
	for _, text := range texts {
		Warn(ctx, "%s", text)
	}
}

// Warnings returns what [Warn] has recorded.
func (a *Absent) Warnings() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.warnings)
}

func (a *Absent) add(name string, isUnsettled bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unsettled = a.unsettled || isUnsettled
	if at, found := slices.BinarySearch(a.names, name); !found {
		a.names = slices.Insert(a.names, at, name)
	}
}

// omitNode records that a node is missing from the response.
func (c *Cluster) omitNode(ctx context.Context, n Node, err error) {
	if a, ok := ctx.Value(absentKey{}).(*Absent); ok {
		a.add(n.Name(), c.mayHaveClients(n))
	}
	level := slog.LevelDebug
	if KindOf(err) == Internal {
		level = slog.LevelWarn
	}
	c.Log.Log(ctx, level, "node omitted from a response", "node", n.Name(), "err", err)
}

// unreachable reports whether err means that a remote node could not be queried, as opposed to a result of the query.
func (c *Cluster) unreachable(n Node, err error) bool {
	k := KindOf(err)
	return err != nil && n != c.Local && (k == NodeDown || k == Internal)
}

// NodeResult is the result that one node returned.
type NodeResult[T any] struct {
	node  Node
	Value T
}

// Gather queries the nodes concurrently, waits at most wait, and returns the results in node order. Remote nodes that
// do not respond are omitted and recorded in ctx. Of any other errors, the first in node order is returned.
func Gather[T any](ctx context.Context, c *Cluster, nodes []Node, wait time.Duration, ask func(context.Context, Node) (T, error)) ([]NodeResult[T], error) {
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
	all := make([]NodeResult[T], 0, len(nodes))
	for i, n := range nodes {
		switch {
		case c.unreachable(n, errs[i]):
			c.omitNode(ctx, n, errs[i])
		case errs[i] != nil:
			return nil, errs[i]
		default:
			all = append(all, NodeResult[T]{n, values[i]})
		}
	}
	return all, nil
}

// GatherNamed is like [Gather] with the timeout for one node. It also returns the names of the omitted nodes. Neither list is nil.
func GatherNamed[T any](ctx context.Context, c *Cluster, nodes []Node, ask func(context.Context, Node) (T, error)) (values []T, missing []string, err error) {
	all, err := Gather(ctx, c, nodes, NodeTimeout, ask)
	values, missing = []T{}, []string{}
	for _, n := range nodes {
		if len(all) > 0 && all[0].node == n {
			values, all = append(values, all[0].Value), all[1:]
		} else {
			missing = append(missing, n.Name())
		}
	}
	return values, missing, err
}

// OnNode runs a change on the named node. Errors: UnknownNode, NodeDown.
func (c *Cluster) OnNode(ctx context.Context, name string, act func(context.Context, Node) error) error {
	n, err := c.Node(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ChangeTimeout)
	defer cancel()
	return act(ctx, n)
}

// Confirm calls act for all nodes concurrently. It returns the results of those that succeeded in time, and the names
// of the others.
func Confirm[T any](ctx context.Context, nodes []Node, act func(context.Context, Node) (T, error)) (results []T, pending []string) {
	values, errs := OnEach(ctx, nodes, act)
	results, pending = []T{}, []string{}
	for i, n := range nodes {
		if errs[i] == nil {
			results = append(results, values[i])
		} else {
			pending = append(pending, n.Name())
		}
	}
	return results, pending
}

// OnEach calls act for all nodes concurrently, with the timeout of a change.
func OnEach[T any](ctx context.Context, nodes []Node, act func(context.Context, Node) (T, error)) ([]T, []error) {
	ctx, cancel := context.WithTimeout(ctx, ChangeTimeout)
	defer cancel()
	values, errs := make([]T, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, n := range nodes {
		calls.Go(func() { values[i], errs[i] = act(ctx, n) })
	}
	calls.Wait()
	return values, errs
}

// AskAll fetches a list from the named node. If node is "", it concatenates the lists of all nodes.
func AskAll[T any](ctx context.Context, c *Cluster, node string, ask func(context.Context, Node) ([]T, error)) ([]T, error) {
	if node != "" {
		return AskOne(ctx, c, node, ask)
	}
	of, err := Gather(ctx, c, c.Nodes(), BroadcastTimeout, ask)
	var all []T
	for _, o := range of {
		all = append(all, o.Value...)
	}
	return all, err
}

// AskOne queries the named node, or the local node if node is "". Errors: UnknownNode, NodeDown.
func AskOne[T any](ctx context.Context, c *Cluster, node string, ask func(context.Context, Node) (T, error)) (T, error) {
	n, err := c.Node(node)
	if err != nil {
		var none T
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	return ask(ctx, n)
}

// Of is a result together with the name of the node that returned it.
type Of[T any] struct {
	Node  string
	Value T
}

// Each queries every node and labels each result with the node's name.
func Each[T any](ctx context.Context, c *Cluster, ask func(context.Context, Node) (T, error)) ([]Of[T], error) {
	of, err := Gather(ctx, c, c.Nodes(), BroadcastTimeout, ask)
	return conv.Map(of, func(o NodeResult[T]) Of[T] { return Of[T]{o.node.Name(), o.Value} }), err
}

// CatchUp repeats sync, which is the Sync of the metadata store, until it succeeds. Sync gives a busy leader only a second, which suits a
// read that can be marked as stale. A change would fail instead, so it gets ChangeTimeout. Without a leader, each call fails at once,
// and the pauses between them add up to the time of an election.
func CatchUp(ctx context.Context, sync func(context.Context) bool) bool {
	pace := time.NewTicker(300 * time.Millisecond)
	defer pace.Stop()
	for tries := ChangeTimeout / time.Second; !sync(ctx); tries-- {
		if tries == 1 {
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-pace.C:
		}
	}
	return true
}
