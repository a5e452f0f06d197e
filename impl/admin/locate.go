package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// stragglerWait is how long a search that has succeeded waits for the remaining nodes. While a session moves, two nodes have it.
const stragglerWait = 100 * time.Millisecond

// mayHaveClients reports whether a node that does not respond still counts as having clients.
func (c *Cluster) mayHaveClients(n Node) bool {
	return c.IsDeclaredDown != nil && !c.IsDeclaredDown(n.ID())
}

// Locate asks all nodes for clients, and returns the results of those that respond within wait, in node order. isFound reports whether
// some results include all that the caller is looking for. If they do, Locate does not wait for a silent node.
//
// Otherwise a client is absent only if every node has responded or has been declared down. Until then, Locate fails with an error that
// has status 503 in all APIs.
func Locate[T any](ctx context.Context, c *Cluster, wait time.Duration, ask func(context.Context, Node) (T, error), isFound func([]T) bool) ([]T, error) {
	return locate(ctx, c, wait, false, ask, isFound)
}

// locate implements Locate. An action that has succeeded has no result that could be partial, so it records no omitted nodes.
func locate[T any](ctx context.Context, c *Cluster, wait time.Duration, isAction bool, ask func(context.Context, Node) (T, error), isFound func([]T) bool) ([]T, error) {
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	nodes := c.Nodes()
	values, errs, finished := make([]T, len(nodes)), make([]error, len(nodes)), make(chan int, len(nodes))
	for i, n := range nodes {
		go func() {
			values[i], errs[i] = ask(limited, n)
			finished <- i
		}()
	}
	var results []T
	found := false
	for range nodes {
		if i := <-finished; errs[i] == nil && !found {
			results = append(results, values[i])
			if found = isFound(results); found {
				defer time.AfterFunc(stragglerWait, cancel).Stop()
			}
		}
	}
	if err := ctx.Err(); err != nil && !found {
		return nil, err
	}
	results = nil
	var silent []string
	for i, n := range nodes {
		switch err := errs[i]; {
		case err == nil:
			results = append(results, values[i])
		case found && (isAction || errors.Is(err, context.Canceled) || !c.unreachable(n, err)):
		case c.unreachable(n, err):
			c.omitNode(ctx, n, err)
			if !found && c.mayHaveClients(n) {
				silent = append(silent, n.Name())
			}
		default:
			return nil, err
		}
	}
	if len(silent) > 0 {
		return nil, c.silenceError(silent...)
	}
	return results, nil
}

func (c *Cluster) silenceError(nodes ...string) error {
	text := fmt.Sprintf("no response from %s, which may have the client", strings.Join(nodes, " and "))
	if !c.Store.HasLeader() {
		text += ", and this node has no quorum"
	}
	return &Error{Kind: Retryable, Code: Unavailable, Message: text + "; try again"}
}

// FindClient returns the rows that the named node has about one client, or those of all nodes if node is "". It is [Locate] for a lookup.
// A client that is connected to this node needs no call to the others.
func FindClient[T any](ctx context.Context, c *Cluster, node, clientID string, ask func(context.Context, Node) ([]T, error)) ([]T, error) {
	if node != "" {
		return AskOne(ctx, c, node, ask)
	}
	if c.isConnectedHere(clientID) {
		// The client may have left meanwhile.
		if rows, err := ask(ctx, c.Local); err != nil || len(rows) > 0 && c.isConnectedHere(clientID) {
			return rows, err
		}
	}
	lists, err := Locate(ctx, c, BroadcastTimeout, ask, func(lists [][]T) bool { return len(lists[len(lists)-1]) > 0 })
	return slices.Concat(lists...), err
}

func (c *Cluster) isConnectedHere(clientID string) bool {
	v, _ := c.Engine.VitalsOf(clientID)
	return v.Connected
}

// OnOwner is [Locate] for an action on one client. It succeeds if the action succeeds on any node. A node that does not have the client
// must fail with the kind absent.
func (c *Cluster) OnOwner(ctx context.Context, absent Kind, act func(context.Context, Node) error) error {
	outcomes, err := locate(ctx, c, NodeTimeout, true, func(ctx context.Context, n Node) (outcome, err error) {
		switch err = act(ctx, n); {
		case errors.Is(err, &Error{Kind: absent}):
			return err, nil
		case errors.Is(err, context.DeadlineExceeded) && n != c.Local: // it may have acted, even if it is declared down by now
			return nil, c.silenceError(n.Name())
		}
		return nil, err
	}, func(outcomes []error) bool { return slices.Contains(outcomes, nil) })
	if err != nil || slices.Contains(outcomes, nil) {
		return err
	}
	return outcomes[0] // the local node has always responded
}
