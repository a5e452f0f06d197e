package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// A connecting client and a lost node hand their queue to a node whether or not it has room, because the queue's pages can stay
// where they are. The drain or the adoption there cannot finish until they have been copied.

// strandedInterval is the pause between two attempts to pass such queues on.
const strandedInterval = 2 * time.Second

// PassOnStranded offers the other nodes the offline sessions whose queues this node has no room to copy, until ctx ends.
func (d *Drain) PassOnStranded(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.engine.Scheduler().Next(strandedInterval):
		}
		clientIDs := d.engine.StrandedSessions(drainPageSize)
		if len(clientIDs) == 0 || d.engine.Draining() || !d.c.HasLiveness() {
			continue
		}
		targets := d.targets()
		rand.Shuffle(len(targets), func(i, k int) { targets[i], targets[k] = targets[k], targets[i] })
		if _, err := d.distribute(ctx, clientIDs, targets); err != nil {
			d.c.log.Debug("some queues that do not fit have not moved yet", "err", err)
		}
	}
}

// describeMissingRoom says which nodes lack how much room for the queues that they have borrowed, or returns "".
func (h *Home) describeMissingRoom() string {
	var nodes []string
	for _, l := range h.o.Engine.Links() {
		if l.MissingBytes > 0 {
			nodes = append(nodes, fmt.Sprintf("the store of %s lacks %d MB", h.c.nameOf(h.c.store.Load().View().HostOf(l.Peer)), (l.MissingBytes-1)>>20+1))
		}
	}
	if nodes == nil {
		return ""
	}
	return strings.Join(nodes, " and ") + " for copying long queues (raise store.max_bytes, add a node, or shorten the queues)"
}
