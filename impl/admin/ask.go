package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Questions is a registry of named queries that a node serves in addition to the methods of [Node]. The Lacewing API is
// built on it. Arguments and results travel between nodes as JSON, so a new query needs no new node API operation, and
// an older node simply reports that it does not support the query.
type Questions map[string]func(ctx context.Context, args any) (any, error)

// Answer registers f as the handler of the named query. f should return an *[Error] when the caller is at fault.
func Answer[A, R any](q Questions, name string, f func(ctx context.Context, args A) (R, error)) {
	q[name] = func(ctx context.Context, args any) (any, error) {
		a, ok := args.(A)
		if raw, sent := args.(json.RawMessage); sent && !ok {
			if err := json.Unmarshal(raw, &a); err != nil {
				return nil, failBy(BadJSON, name, err)
			}
		} else if !ok {
			return nil, fmt.Errorf("query %s takes arguments of type %T, not %T", name, a, args)
		}
		return f(ctx, a)
	}
}

// errNoQuestion is returned by a node whose release does not have the query.
var errNoQuestion = errors.New("the node's release does not support this query")

// Ask implements [Node].
func (l *Local) Ask(ctx context.Context, question string, args any) (any, error) {
	f, ok := l.o.Questions[question]
	if !ok {
		return nil, Away(l.o.Name, errNoQuestion)
	}
	return f(ctx, args)
}

// Ask runs a query on the named node, or on every node if node is "", and returns the results sorted by node name. When
// all nodes are queried, those that do not respond are omitted. Errors: UnknownNode, NodeDown, and those of the query.
func Ask[R any](ctx context.Context, s *Service, node, question string, args any) ([]Of[R], error) {
	ask := queryFunc[R](question, args)
	if node == "" {
		return each(ctx, s, ask)
	}
	r, err := askOne(ctx, s, node, ask)
	if err != nil {
		return nil, err
	}
	return []Of[R]{{Node: node, Value: r}}, nil
}

// TellAll runs a query that changes state on every node. It allows more time than [Ask].
func TellAll[R any](ctx context.Context, s *Service, question string, args any) ([]R, error) {
	all, err := gather(ctx, s, s.nodes(), changeTimeout, queryFunc[R](question, args))
	return convert(all, func(a nodeResult[R]) R { return a.Value }), err
}

func queryFunc[R any](question string, args any) func(context.Context, Node) (R, error) {
	return func(ctx context.Context, n Node) (r R, err error) {
		result, err := n.Ask(ctx, question, args)
		if err != nil {
			return r, err
		}
		if raw, sent := result.(json.RawMessage); sent {
			if err := json.Unmarshal(raw, &r); err != nil {
				return r, Away(n.Name(), fmt.Errorf("decode the result of query %s: %w", question, err))
			}
			return r, nil
		}
		r, ok := result.(R)
		if !ok {
			return r, fmt.Errorf("query %s returned %T, not %T", question, result, r)
		}
		return r, nil
	}
}
