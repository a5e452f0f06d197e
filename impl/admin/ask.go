package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Questions are what a node can be asked beyond the methods of [Node], by name: the parts of the Lacewing API. Arguments and answers travel between
// nodes as JSON, so that a new question needs no new call, and a node of an older release is one that does not know it.
type Questions map[string]func(ctx context.Context, args any) (any, error)

// Answer has f answer a question. Its errors are *[Error] where the caller is to blame.
func Answer[A, R any](q Questions, name string, f func(ctx context.Context, args A) (R, error)) {
	q[name] = func(ctx context.Context, args any) (any, error) {
		a, ok := args.(A)
		if raw, sent := args.(json.RawMessage); sent && !ok {
			if err := json.Unmarshal(raw, &a); err != nil {
				return nil, failBy(BadJSON, name, err)
			}
		} else if !ok {
			return nil, fmt.Errorf("question %s has arguments of type %T, not %T", name, a, args)
		}
		return f(ctx, a)
	}
}

// errNoQuestion is the answer of a release that does not know a question.
var errNoQuestion = errors.New("its release does not know the question")

// Ask implements [Node].
func (l *Local) Ask(ctx context.Context, question string, args any) (any, error) {
	f, ok := l.o.Questions[question]
	if !ok {
		return nil, Away(l.o.Name, errNoQuestion)
	}
	return f(ctx, args)
}

// Ask asks the node of that name, or every node for "", and returns what they said in the order of their names. One of several that does not answer is
// left out, as in lists. UnknownNode, NodeDown, and what the question fails with.
func Ask[R any](ctx context.Context, s *Service, node, question string, args any) ([]Of[R], error) {
	ask := asking[R](question, args)
	if node == "" {
		return each(ctx, s, ask)
	}
	r, err := askOne(ctx, s, node, ask)
	if err != nil {
		return nil, err
	}
	return []Of[R]{{Node: node, Value: r}}, nil
}

// TellAll is [Ask] of every node for a question that changes something, which may take longer.
func TellAll[R any](ctx context.Context, s *Service, question string, args any) ([]R, error) {
	all, err := gather(ctx, s, s.nodes(), actWait, asking[R](question, args))
	return convert(all, func(a answered[R]) R { return a.Value }), err
}

func asking[R any](question string, args any) func(context.Context, Node) (R, error) {
	return func(ctx context.Context, n Node) (r R, err error) {
		said, err := n.Ask(ctx, question, args)
		if err != nil {
			return r, err
		}
		if raw, sent := said.(json.RawMessage); sent {
			if err := json.Unmarshal(raw, &r); err != nil {
				return r, Away(n.Name(), fmt.Errorf("its answer to %s: %w", question, err))
			}
			return r, nil
		}
		r, ok := said.(R)
		if !ok {
			return r, fmt.Errorf("question %s is answered with %T, not %T", question, said, r)
		}
		return r, nil
	}
}
