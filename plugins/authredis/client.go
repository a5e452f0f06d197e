package authredis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// port is where Redis listens, sentinelPort where its sentinels do.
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

// client is a pool of connections to a server, to the one that sentinels name, or to a
// cluster.
type client struct {
	redis.UniversalClient
	name string // for people
	pool int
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
	pool, patience := cfg.Int("auth.redis.pool"), cfg.Duration("auth.redis.query_timeout")
	o := redis.UniversalOptions{
		Addrs: servers, DB: cfg.Int("auth.redis.database"), Username: cfg.String("auth.redis.username"), Password: cfg.Secret("auth.redis.password").Reveal(),
		SentinelUsername: cfg.String("auth.redis.sentinel_username"), SentinelPassword: cfg.Secret("auth.redis.sentinel_password").Reveal(),
		Protocol: 2, // a hash is a list then, and servers before Redis 6 speak it too
		PoolSize: pool, PipelinePoolSize: -1,
		// Who asks has a deadline of its own, and says what is asked again.
		ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1,
		DialTimeout: patience, ReadTimeout: patience, WriteTimeout: patience, PoolTimeout: patience,
		ReadBufferSize: 4096, WriteBufferSize: 4096,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	if cfg.Bool("auth.redis.ssl") {
		if o.TLSConfig, err = backend.TLS(cfg, "auth.redis.ssl"); err != nil {
			return nil, err
		}
	}
	logging.Disable() // what goes wrong is in the errors
	list := strings.Join(servers, ",")
	switch kind {
	case "sentinel":
		o.MasterName = master
		return &client{redis.NewFailoverClient(o.Failover()), "Redis server " + master + " of " + list, pool}, nil
	case "cluster":
		return &client{redis.NewClusterClient(o.Cluster()), "Redis Cluster " + list, pool}, nil
	}
	if len(servers) > 1 {
		return nil, errors.New("auth.redis.server has several addresses, which needs auth.redis.type")
	}
	return &client{redis.NewClient(o.Simple()), "Redis server " + list, pool}, nil
}

// ping asks all servers whether they are there.
func (c *client) ping(ctx context.Context) error {
	one := func(ctx context.Context, s redis.Cmdable) error {
		return c.alive(func() error { return s.Ping(ctx).Err() })
	}
	var err error
	if cluster, is := c.UniversalClient.(*redis.ClusterClient); is {
		err = cluster.ForEachMaster(ctx, func(ctx context.Context, s *redis.Client) error { return one(ctx, s) })
	} else {
		err = one(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("ping: %w", err)
	}
	return nil
}

// alive does something until a connection for it is not dead. The server may have closed all of
// them while they were idle, which is to cost nobody a login.
func (c *client) alive(do func() error) (err error) {
	for range c.pool + 1 {
		if err = do(); !dead(err) {
			break
		}
	}
	return err
}

// reply is the answer to one command: nil, a string, an int64, or a list of them.
type reply struct {
	value any
	err   error // that the server gave for it
}

// ask sends commands together and waits for all answers. An error means that the server did
// not answer.
func (c *client) ask(ctx context.Context, commands ...[]any) (out []reply, err error) {
	err = c.alive(func() error {
		out, err = c.once(ctx, commands)
		return err
	})
	return out, err
}

func (c *client) once(ctx context.Context, commands [][]any) ([]reply, error) {
	sent, _ := c.Pipelined(ctx, func(p redis.Pipeliner) error { // each command has its own error
		for _, words := range commands {
			p.Do(ctx, words...)
		}
		return nil
	})
	out := make([]reply, len(sent))
	for i, s := range sent {
		value, err := s.(*redis.Cmd).Result()
		var said redis.Error
		switch {
		case errors.Is(err, redis.Nil):
		case errors.As(err, &said) && !unable(err):
			out[i].err = err
		case err != nil:
			return nil, fmt.Errorf("ask Redis: %w", err)
		default:
			out[i].value = value
		}
	}
	return out, nil
}

// unable reports whether a server that answers has said that it cannot.
func unable(err error) bool {
	for _, beginning := range []string{"LOADING", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOAUTH", "WRONGPASS", "max number of clients"} {
		if redis.HasErrorPrefix(err, beginning) {
			return true
		}
	}
	return false
}

func dead(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
