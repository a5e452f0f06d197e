package authredis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// The default ports of Redis and of its sentinels.
const (
	port         = 6379
	sentinelPort = 26379
)

func addresses(text string, port int) (out []string, err error) {
	for one := range strings.SplitSeq(text, ",") {
		a, err := backend.Address(one, port)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

// deployment is a single server, the master that sentinels name, or a cluster. Its contexts must have a deadline.
type deployment interface {
	// send returns a reply for each request. In a cluster, some may fail while others succeed.
	send(ctx context.Context, requests []request) []reply
	// ping is the health check.
	ping(ctx context.Context) error
}

// client has the connections to a deployment.
type client struct {
	deployment
	name       string // for logs and alerts
	pools      *pools
	cancel     context.CancelFunc
	background sync.WaitGroup
}

func newClient(cfg *config.Config, log *slog.Logger) (*client, error) {
	master, usual := cfg.String("auth.redis.sentinel"), port
	kind := cfg.String("auth.redis.type")
	if kind == "" && master != "" {
		kind = "sentinel"
	}
	if kind == "sentinel" {
		master, usual = cmp.Or(master, "mymaster"), sentinelPort
	}
	servers, err := addresses(strings.Join(cfg.List("auth.redis.server"), ","), usual)
	if err != nil {
		return nil, err
	}
	if len(servers) > 1 && kind != "sentinel" && kind != "cluster" {
		return nil, errors.New("auth.redis.server has several addresses: set auth.redis.type to sentinel or cluster")
	}
	d := dialer{
		timeout: cfg.Duration("auth.redis.query_timeout"), database: cfg.Int("auth.redis.database"),
		username: cfg.String("auth.redis.username"), password: cfg.Secret("auth.redis.password").Reveal(),
	}
	if cfg.Bool("auth.redis.ssl") {
		if d.tls, err = backend.AuthTLS(cfg, "auth.redis.ssl"); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &client{cancel: cancel, pools: &pools{dialer: d, size: cfg.Int("auth.redis.pool"), ctx: ctx, byAddress: map[string]*pool{}}}
	list := strings.Join(servers, ",")
	switch kind {
	case "sentinel":
		d.username, d.password, d.database = cfg.String("auth.redis.sentinel_username"), cfg.Secret("auth.redis.sentinel_password").Reveal(), 0
		s := newSentinels(c.pools, d, log, master, servers)
		c.background.Go(func() { s.follow(ctx) })
		c.deployment, c.name = s, "Redis server "+master+" of "+list
	case "cluster":
		c.pools.dialer.database = 0 // a cluster has no other
		c.deployment, c.name = &cluster{pools: c.pools, seeds: servers}, "Redis Cluster "+list
	default:
		c.deployment, c.name = single{c.pools, servers[0]}, "Redis server "+list
	}
	return c, nil
}

// health lists the problems that leave the deployment usable: the masters of a cluster that are down while others answer,
// or sentinels that would not report a failover.
func (c *client) health() []plugins.Outage {
	switch d := c.deployment.(type) {
	case *cluster:
		return d.outages()
	case *sentinels:
		if err := d.problem(); err != nil {
			return []plugins.Outage{{What: "Redis sentinels", Message: "no Redis sentinel can confirm the master, so its data may be outdated", Why: err}}
		}
	}
	return nil
}

// interrupt ends all requests, including a health check of a server that hangs.
func (c *client) interrupt() {
	c.cancel()
	c.background.Wait()
}

// close closes the connections.
func (c *client) close() { c.pools.closeExcept(func(string) bool { return false }) }

// single is one server.
type single struct {
	pools   *pools
	address string
}

func (s single) send(ctx context.Context, requests []request) []reply {
	return s.pools.send(ctx, s.address, requests...)
}

func (s single) ping(ctx context.Context) error {
	if err := s.pools.ping(ctx, s.address); err != nil {
		return fmt.Errorf("ping: %w", err)
	}
	return nil
}

// failAll returns the replies to requests that cannot be sent.
func failAll(requests []request, err error) []reply {
	return slices.Repeat([]reply{{err: err}}, len(requests))
}
