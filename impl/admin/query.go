package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Query is the name of a call between nodes that takes an A and returns an R. Both travel as JSON, so a new query needs
// no new operation in the node API, and an older node reports that it does not support the query.
//
// The name and the JSON encoding of A and R are a wire format, which nodes of different releases must agree on.
// node/testdata/queries.txt records them.
type Query[A, R any] string

// Queries holds the queries that a node answers in addition to the methods of [Node], by name.
type Queries map[string]Answerer

// Answerer is the handler of one query.
type Answerer struct {
	Args, Result reflect.Type
	run          func(ctx context.Context, args any) (any, error)
}

// Answer registers f as the query's handler. f should return an *[Error] when the caller is at fault.
func (q Query[A, R]) Answer(all Queries, f func(ctx context.Context, args A) (R, error)) {
	all[string(q)] = Answerer{reflect.TypeFor[A](), reflect.TypeFor[R](), func(ctx context.Context, args any) (any, error) {
		a, err := decode[A](args)
		if err != nil {
			return nil, FailBy(BadJSON, string(q), err)
		}
		return f(ctx, a)
	}}
}

// decode returns a value that the local node has passed as it is, or that a remote node has sent as JSON.
func decode[T any](v any) (out T, err error) {
	if raw, sent := v.(json.RawMessage); sent {
		err = json.Unmarshal(raw, &out)
		return out, err
	}
	out, ok := v.(T)
	if !ok {
		err = fmt.Errorf("got a value of type %T, not %T", v, out)
	}
	return out, err
}

// errNoQuery is returned by a node whose release does not have the query.
var errNoQuery = errors.New("the node's release does not support this query")

// Ask implements [Node].
func (l *Local) Ask(ctx context.Context, query string, args any) (any, error) {
	a, ok := l.queries[query]
	if !ok {
		return nil, NodeDownError(l.o.Name, errNoQuery)
	}
	return a.run(ctx, args)
}

// With returns a function that runs the query on a given node.
func (q Query[A, R]) With(args A) func(context.Context, Node) (R, error) {
	return func(ctx context.Context, n Node) (r R, err error) {
		result, err := n.Ask(ctx, string(q), args)
		if err != nil {
			return r, err
		}
		if r, err = decode[R](result); err != nil {
			return r, NodeDownError(n.Name(), fmt.Errorf("decode the result of query %s: %w", q, err))
		}
		return r, nil
	}
}

// Ask runs the query on the named node, or on every node if node is "", and returns the results sorted by node name. When
// all nodes are queried, those that do not respond are omitted. Errors: UnknownNode, NodeDown, and those of the query.
func (q Query[A, R]) Ask(ctx context.Context, c *Cluster, node string, args A) ([]Of[R], error) {
	if node == "" {
		return Each(ctx, c, q.With(args))
	}
	r, err := q.AskOne(ctx, c, node, args)
	if err != nil {
		return nil, err
	}
	return []Of[R]{{Node: node, Value: r}}, nil
}

// AskOne runs the query on the named node, or on the local node if node is "". Its errors are those of [Query.Ask].
func (q Query[A, R]) AskOne(ctx context.Context, c *Cluster, node string, args A) (R, error) {
	return AskOne(ctx, c, node, q.With(args))
}

// Call is like [Query.AskOne], but has no timeout other than that of ctx.
func (q Query[A, R]) Call(ctx context.Context, c *Cluster, node string, args A) (r R, err error) {
	n, err := c.Node(node)
	if err != nil {
		return r, err
	}
	return q.With(args)(ctx, n)
}

// Await is like [Query.AskOne] for work of any length. It gives up only when the node has stopped answering other calls.
func (q Query[A, R]) Await(ctx context.Context, c *Cluster, node string, args A) (R, error) {
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel()
	probing.Go(func() {
		for periodic.Sleep(ctx, time.Second) {
			began := time.Now()
			_, err := AskOne(ctx, c, node, func(ctx context.Context, n Node) (NodeInfo, error) { return n.Info(ctx) })
			if err != nil && time.Since(began) >= NodeTimeout { // a refusal is a sign of life too
				cancel()
			}
		}
	})
	return q.Call(ctx, c, node, args)
}

// TellAll runs a query that changes state on every node. It allows more time than [Query.Ask].
func (q Query[A, R]) TellAll(ctx context.Context, c *Cluster, args A) ([]R, error) {
	all, err := Gather(ctx, c, c.Nodes(), ChangeTimeout, q.With(args))
	return conv.Map(all, func(a NodeResult[R]) R { return a.Value }), err
}

// Collect runs a query without arguments on all nodes and concatenates the rows. The result is never nil.
func Collect[R any](ctx context.Context, c *Cluster, q Query[struct{}, []R]) ([]R, error) {
	rows, err := AskAll(ctx, c, "", q.With(struct{}{}))
	return append([]R{}, rows...), err
}
