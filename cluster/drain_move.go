package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	drainPageSize    = 256 // sessions that one node is asked to adopt in one call
	drainPageTimeout = 60 * time.Second
	// drainWidth is the number of pages in progress for each node, because a move mostly waits for round trips and syncs.
	drainWidth = 8
)

var errNoTargets = errors.New("all other nodes that serve clients are down")

// A disconnectFunc disconnects a page of clients and returns the sessions to move; see [engine.Engine.RedirectClients].
type disconnectFunc func(ctx context.Context, from string) (clientIDs []string, next string, err error)

// moveSessions goes through all sessions once, and returns how many the other nodes adopted and the first failure.
func (d *Drain) moveSessions(ctx context.Context, disconnect disconnectFunc) (moved int, failure error) {
	return d.moveSessionsTo(ctx, d.targets, disconnect)
}

// moveSessionsTo is moveSessions for the homes that findTargets returns.
func (d *Drain) moveSessionsTo(ctx context.Context, findTargets func() []string, disconnect disconnectFunc) (moved int, failure error) {
	if !d.c.HasLiveness() { // only in the first moments of a cluster
		return 0, errors.New("the leader has not yet recorded which nodes are up")
	}
	width := drainWidth
	if d.home.guest { // its clients are reconnecting, and would wait for the claims of more pages
		width = 1
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	turns := make(chan struct{}, width)
	err := eachPage(ctx, findTargets, disconnect, func(page, targets []string) {
		turns <- struct{}{}
		wg.Go(func() {
			n, err := d.movePage(ctx, page, targets, findTargets)
			<-turns
			mu.Lock()
			defer mu.Unlock()
			moved += n
			failure = cmp.Or(failure, err)
		})
	})
	wg.Wait()
	return moved, cmp.Or(ctx.Err(), err, failure)
}

// eachPage disconnects all clients, and calls move with pages of their sessions.
func eachPage(ctx context.Context, findTargets func() []string, disconnect disconnectFunc, move func(page, targets []string)) error {
	for from := ""; ctx.Err() == nil; {
		clientIDs, next, err := disconnect(ctx, from)
		if err != nil || next == "" {
			return err
		}
		from = next
		for len(clientIDs) > 0 && ctx.Err() == nil {
			targets := findTargets()
			if len(targets) == 0 {
				return errNoTargets
			}
			n := min(len(clientIDs), drainPageSize*len(targets))
			move(clientIDs[:n], targets)
			clientIDs = clientIDs[n:]
		}
	}
	return ctx.Err()
}

// movePage moves the given sessions. A batch leaves its slowest ones behind, so it offers those again while that makes progress.
func (d *Drain) movePage(ctx context.Context, page, targets []string, findTargets func() []string) (moved int, err error) {
	for first := true; ; first = false {
		// A target that refuses its part, because it is draining too, must not be offered the same sessions forever.
		rand.Shuffle(len(targets), func(i, k int) { targets[i], targets[k] = targets[k], targets[i] })
		left, err := d.distribute(ctx, page, targets)
		moved += len(page) - len(left)
		isStuck := !first && len(left) == len(page)
		if len(left) == 0 || isStuck || d.home.guest { // a guest makes further rounds, and gives wills priority
			return moved, err
		}
		page, targets = left, findTargets() // a target that hangs has been marked down by now
		if len(targets) == 0 {
			return moved, err
		}
	}
}

// distribute asks each target to adopt an equal part of the sessions, and returns those that may not have moved.
func (d *Drain) distribute(ctx context.Context, clientIDs, targets []string) (left []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, drainPageTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	var failures []string
	for i, target := range targets {
		part := clientIDs[len(clientIDs)*i/len(targets) : len(clientIDs)*(i+1)/len(targets)]
		if len(part) == 0 {
			continue
		}
		wg.Go(func() {
			answer, failure := homeCalls{d.c, d.home}.adopt(ctx, target, part)
			mu.Lock()
			defer mu.Unlock()
			node := d.c.nameOf(d.c.store.Load().View().HostOf(target))
			if failure != nil {
				left = append(left, part...)
				failures = append(failures, fmt.Sprintf("cannot move sessions to %s: %s", cmp.Or(node, target), describeError(failure)))
				return
			}
			left = append(left, answer.Left...)
			if answer.MissingBytes > 0 {
				failures = append(failures, fmt.Sprintf("a long queue or a stream stays on this node, because the store of %s lacks %d MB for it "+
					"(raise its store.max_bytes, or shorten the queue)", node, (answer.MissingBytes-1)>>20+1))
			} else if len(answer.Left) > 0 {
				failures = append(failures, node+" has not accepted all sessions that it was offered (it may be rejecting clients)")
			}
		})
	}
	wg.Wait()
	if failures == nil {
		return left, nil
	}
	slices.Sort(failures) // the text is a line of progress, which is printed whenever it changes
	return left, errors.New(strings.Join(failures, "; "))
}
