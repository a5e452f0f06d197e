package authredis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

const (
	// nodeTimeout bounds each of the two steps of a cluster's health check, so that a node that hangs cannot use up the
	// time of the others.
	nodeTimeout  = 2 * time.Second
	maxRedirects = 3
)

// cluster is a Redis Cluster. Each health check reads its slots. Between checks, requests follow redirections.
//
// The cluster clients of go-redis and rueidis take the slots from the first node that answers, so an outdated master could
// admit a deleted user; see loadSlots. On Redis 8, rueidis also needs CLUSTER SHARDS, which the manual does not ask to permit.
type cluster struct {
	pools *pools
	seeds []string
	slots atomic.Pointer[slotMap]          // nil until a node has answered
	down  atomic.Pointer[map[string]error] // the masters that failed the latest health check, by address
}

func (c *cluster) send(ctx context.Context, requests []request) []reply {
	slots := c.slots.Load()
	if slots == nil {
		var err error
		if slots, err = c.loadSlots(ctx); err != nil {
			return failAll(requests, err)
		}
	}
	// The requests may be for different masters, and one that hangs must not delay the others.
	replies := make([]reply, len(requests))
	var all sync.WaitGroup
	for i, r := range requests {
		all.Go(func() { replies[i] = c.sendOne(ctx, slots.master(keySlot(r.key)), r) })
	}
	all.Wait()
	return replies
}

func (c *cluster) sendOne(ctx context.Context, address string, r request) (last reply) {
	// Requests for a master that is down fail at once, so that they do not occupy the workers that other clients need.
	if down := c.down.Load(); down != nil && (*down)[address] != nil {
		return reply{err: (*down)[address]}
	}
	pipeline := []request{r}
	for range maxRedirects + 1 {
		replies := c.pools.send(ctx, address, pipeline...)
		last = replies[len(replies)-1]
		target, once := parseRedirect(last.err, address)
		if target == "" {
			break
		}
		if address, pipeline = target, []request{r}; once {
			pipeline = []request{{args: []any{"ASKING"}}, r}
		}
	}
	return last
}

// loadSlots asks all masters, replicas and seeds for the slots, and follows the most common answer. One node is not enough,
// because a master that is cut off from the others still claims the slots that it has lost.
func (c *cluster) loadSlots(ctx context.Context) (*slotMap, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	type result struct {
		slots *slotMap
		err   error
	}
	results := make(chan result)
	var asked []string
	ask := func(nodes []string) {
		for _, address := range unique(asked, nodes)[len(asked):] {
			asked = append(asked, address)
			go func() { // it ends at the deadline, or when the plugin stops
				slots, err := parseSlots(c.pools.send(ctx, address, request{args: []any{"CLUSTER", "SLOTS"}})[0], address)
				if err != nil {
					err = fmt.Errorf("node %s: %w", address, err)
				}
				select {
				case results <- result{slots, err}:
				case <-ctx.Done():
				}
			}()
		}
	}
	ask(c.seeds)
	old := c.slots.Load()
	if old != nil {
		ask(old.nodes)
	}
	var best *slotMap
	var failure error
	votes := map[string]int{}
	for answered := 0; answered < len(asked) && ctx.Err() == nil && (best == nil || 2*votes[best.key()] <= len(asked)); answered++ {
		select {
		case <-ctx.Done():
		case r := <-results:
			if r.err != nil {
				failure = cmp.Or(failure, r.err)
				continue
			}
			if best == nil && old == nil { // logins are waiting
				defer time.AfterFunc(answerGrace, cancel).Stop()
			}
			ask(r.slots.nodes)
			if votes[r.slots.key()]++; best == nil || votes[r.slots.key()] > votes[best.key()] {
				best = r.slots
			}
		}
	}
	if best == nil {
		return nil, fmt.Errorf("read the slots of the cluster: %w", cmp.Or(failure, ctx.Err()))
	}
	c.slots.Store(best)
	return best, nil
}

// ping checks every master and records those that are down. It fails only if none answers: a cluster without
// cluster-require-full-coverage still serves the other slots.
func (c *cluster) ping(ctx context.Context) error {
	slots, err := c.loadSlots(ctx)
	if err != nil {
		c.down.Store(nil) // the whole cluster is reported
		return err
	}
	c.pools.closeExcept(func(address string) bool {
		return slices.Contains(slots.nodes, address) || slices.Contains(c.seeds, address)
	})
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	errs := make([]error, len(slots.masters))
	var all sync.WaitGroup
	for i, address := range slots.masters {
		all.Go(func() { errs[i] = single{c.pools, address}.ping(ctx) })
	}
	all.Wait()
	down := map[string]error{}
	for i, err := range errs {
		if err != nil {
			down[slots.masters[i]] = err
		}
	}
	if len(down) == len(errs) {
		c.down.Store(nil)
		return errs[0]
	}
	c.down.Store(&down)
	return nil
}

func (c *cluster) outages() (outages []plugins.Outage) {
	if down := c.down.Load(); down != nil {
		for _, address := range slices.Sorted(maps.Keys(*down)) {
			outages = append(outages, plugins.Outage{What: "Redis Cluster master " + address, Why: (*down)[address]})
		}
	}
	return outages
}
