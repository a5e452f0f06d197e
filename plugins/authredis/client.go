package authredis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/lacewing-mqtt/lacewing/config"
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

// client is a connection pool for a single server, for the master that sentinels name, or for a cluster.
type client struct {
	redis.UniversalClient
	name string // for logs and alerts
	pool int

	cluster     *redis.ClusterClient             // nil unless it is a cluster
	downMasters atomic.Pointer[map[string]error] // by address, as of the latest health check
}

func newClient(cfg *config.Config) (*client, error) {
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
	pool, timeout := cfg.Int("auth.redis.pool"), cfg.Duration("auth.redis.query_timeout")
	o := redis.UniversalOptions{
		Addrs: servers, DB: cfg.Int("auth.redis.database"), Username: cfg.String("auth.redis.username"), Password: cfg.Secret("auth.redis.password").Reveal(),
		SentinelUsername: cfg.String("auth.redis.sentinel_username"), SentinelPassword: cfg.Secret("auth.redis.sentinel_password").Reveal(),
		Protocol: 2, // RESP2 returns a hash as a list, and servers before Redis 6 support it
		PoolSize: pool, PipelinePoolSize: -1,
		// Callers have their own deadlines, and retry decides what is sent again.
		ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1,
		DialTimeout: timeout, ReadTimeout: timeout, WriteTimeout: timeout, PoolTimeout: timeout,
		ReadBufferSize: 4096, WriteBufferSize: 4096,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	if cfg.Bool("auth.redis.ssl") {
		if o.TLSConfig, err = backend.TLS(cfg, "auth.redis.ssl"); err != nil {
			return nil, err
		}
	}
	logging.Disable() // failures are reported as errors
	list := strings.Join(servers, ",")
	switch kind {
	case "sentinel":
		o.MasterName = master
		return &client{UniversalClient: redis.NewFailoverClient(o.Failover()), name: "Redis server " + master + " of " + list, pool: pool}, nil
	case "cluster":
		cluster := redis.NewClusterClient(o.Cluster())
		return &client{UniversalClient: cluster, cluster: cluster, name: "Redis Cluster " + list, pool: pool}, nil
	}
	if len(servers) > 1 {
		return nil, errors.New("auth.redis.server has several addresses: set auth.redis.type to sentinel or cluster")
	}
	return &client{UniversalClient: redis.NewClient(o.Simple()), name: "Redis server " + list, pool: pool}, nil
}

// ping is the health check.
func (c *client) ping(ctx context.Context) error {
	if c.cluster != nil {
		return c.pingCluster(ctx)
	}
	return c.pingServer(ctx, c)
}

// pingServer accepts the replies of a working server that does not offer PING, as to a user with only read commands.
func (c *client) pingServer(ctx context.Context, server redis.Cmdable) error {
	err := c.retry(func() error { return server.Ping(ctx).Err() })
	if err != nil && !redis.HasErrorPrefix(err, "NOPERM") && !redis.HasErrorPrefix(err, "unknown command") {
		return fmt.Errorf("ping: %w", err)
	}
	return nil
}

// retry repeats an operation while it finds closed connections. The server may have closed the whole pool while it was
// idle, which must not cost a login.
func (c *client) retry(do func() error) (err error) {
	for range c.pool + 1 {
		if err = do(); !isClosed(err) {
			break
		}
	}
	return err
}

// reply is the result of one request.
type reply struct {
	value any // nil, a string, an int64, or a list of them
	err   error
}

// send sends requests in one pipeline and returns a reply for each. In a cluster some may fail while others succeed.
func (c *client) send(ctx context.Context, requests []request) []reply {
	replies := make([]reply, len(requests))
	_ = c.retry(func() (failure error) { // the errors are in the replies
		pipeline, sent := c.Pipeline(), make([]*redis.Cmd, len(requests))
		for i, r := range requests {
			if replies[i].err = c.masterError(ctx, r.key); replies[i].err == nil {
				sent[i] = pipeline.Do(ctx, r.args...)
			}
		}
		_, whole := pipeline.Exec(ctx)
		for i, cmd := range sent {
			if cmd == nil {
				continue
			}
			value, err := cmd.Result()
			switch {
			case errors.Is(err, redis.Nil):
				err = nil
			case err == nil && value == nil: // it was never sent, which must not look like a missing key
				err = cmp.Or(whole, errors.New("no reply"))
			}
			replies[i], failure = reply{value, err}, errors.Join(failure, err)
		}
		return failure
	})
	return replies
}

// isCommandError reports whether a working server rejected one command, as opposed to a server that can serve none.
func isCommandError(err error) bool {
	if _, answered := errors.AsType[redis.Error](err); !answered {
		return false
	}
	for _, prefix := range []string{"LOADING", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOAUTH", "WRONGPASS", "max number of clients"} {
		if redis.HasErrorPrefix(err, prefix) {
			return false
		}
	}
	return true
}

func isClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
