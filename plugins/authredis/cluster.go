package authredis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// nodeTimeout bounds each of the two steps of a cluster's health check, so that a node that hangs cannot use up the
// time of the others.
const nodeTimeout = 2 * time.Second

// pingCluster checks every master and records those that are down. It fails only if none answers: a cluster without
// cluster-require-full-coverage still serves the other slots.
func (c *client) pingCluster(ctx context.Context) error {
	var (
		mu   sync.Mutex
		down = map[string]error{}
		up   int
	)
	topology, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	err := c.cluster.ForEachMaster(topology, func(_ context.Context, node *redis.Client) error {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		err := c.pingServer(ctx, node)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			down[node.Options().Addr] = err
		} else {
			up++
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the slots of the cluster: %w", err)
	}
	if up == 0 && len(down) > 0 {
		c.downMasters.Store(nil) // the whole cluster is reported
		return down[slices.Min(slices.Collect(maps.Keys(down)))]
	}
	c.downMasters.Store(&down)
	return nil
}

// masterError returns why the master of a key is down, or nil. Requests for its slots fail at once, so that they do not
// occupy the pool that the clients of the other masters need.
func (c *client) masterError(ctx context.Context, key string) error {
	down := c.downMasters.Load()
	if down == nil || len(*down) == 0 {
		return nil
	}
	node, err := c.cluster.MasterForKey(ctx, key)
	if err != nil {
		return fmt.Errorf("find the master of the key: %w", err)
	}
	return (*down)[node.Options().Addr]
}

// masterHealth lists the masters that are down while others answer.
func (c *client) masterHealth() (outages []plugins.Outage) {
	if down := c.downMasters.Load(); down != nil {
		for _, address := range slices.Sorted(maps.Keys(*down)) {
			outages = append(outages, plugins.Outage{What: "Redis Cluster master " + address, Why: (*down)[address]})
		}
	}
	return outages
}
