package authredis

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// idleTimeout is how long an unused connection stays open.
const idleTimeout = 30 * time.Minute

// dialer opens connections to servers or to sentinels.
type dialer struct {
	tls                *tls.Config // nil for plain connections
	timeout            time.Duration
	username, password string
	database           int
}

func (d dialer) dial(ctx context.Context, address string) (redis.Conn, error) {
	network := "tcp"
	if strings.HasPrefix(address, "/") {
		network = "unix"
	}
	plain := &net.Dialer{Timeout: d.timeout}
	connect := plain.DialContext
	if d.tls != nil { // the library's own handshake ignores ctx
		connect = (&tls.Dialer{NetDialer: plain, Config: d.tls}).DialContext
	}
	conn, err := redis.DialContext(ctx, network, address, redis.DialContextFunc(connect),
		redis.DialReadTimeout(d.timeout), redis.DialWriteTimeout(d.timeout),
		redis.DialUsername(d.username), redis.DialPassword(d.password), redis.DialDatabase(d.database))
	return conn, backend.AdviceFor("auth.redis.ssl").AddTo(err)
}

// pools has a connection pool for each server that is in use. The sentinels and the cluster choose the server.
type pools struct {
	dialer dialer
	size   int
	ctx    context.Context // ends when the plugin stops

	mu        sync.Mutex
	byAddress map[string]*pool // guarded by mu
}

// pool limits its connections itself, because closing a redis.Pool can make a caller that waits for a connection panic.
type pool struct {
	redis.Pool
	inUse chan struct{}
}

func (p *pools) get(address string) *pool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byAddress[address] == nil {
		p.byAddress[address] = &pool{inUse: make(chan struct{}, p.size), Pool: redis.Pool{
			MaxIdle: p.size, IdleTimeout: idleTimeout,
			DialContext: func(ctx context.Context) (redis.Conn, error) { return p.dialer.dial(ctx, address) },
		}}
	}
	return p.byAddress[address]
}

// closeExcept closes the pools of all servers for which keep returns false. Requests that are in progress finish.
func (p *pools) closeExcept(keep func(address string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, one := range p.byAddress {
		if !keep(address) {
			_ = one.Close() // it always returns nil
			delete(p.byAddress, address)
		}
	}
}

// reply is the result of one request.
type reply struct {
	value any // nil, a string, an int64, or a list of them
	err   error
}

// send sends requests to one server in a pipeline, and returns a reply for each. ctx must have a deadline.
func (p *pools) send(ctx context.Context, address string, requests ...request) []reply {
	var values []any
	var err error
	for range p.size + 1 { // the server may have closed the whole pool while it was idle, which must not cost a login
		if values, err = p.exchange(ctx, p.get(address), requests); !isClosed(err) {
			break
		}
	}
	replies := make([]reply, len(requests))
	for i := range replies {
		if replies[i].err = err; err == nil {
			replies[i].value, replies[i].err = decode(values[i])
		}
	}
	return replies
}

// setupError is a failure to connect, to log in or to select the database.
type setupError struct{ error }

func (e setupError) Unwrap() error { return e.error }

func (p *pools) exchange(ctx context.Context, server *pool, requests []request) ([]any, error) {
	select {
	case server.inUse <- struct{}{}:
		defer func() { <-server.inUse }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	// Canceling a request closes its connection, so a client that disconnects must not cancel it.
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithDeadline(p.ctx, deadline)
	defer cancel()
	conn, err := server.GetContext(ctx)
	if err != nil {
		return nil, setupError{err}
	}
	defer conn.Close()
	for _, r := range requests {
		if err := conn.Send(r.args[0].(string), r.args[1:]...); err != nil {
			return nil, err
		}
	}
	return redis.Values(redis.DoContext(conn, ctx, "")) // the empty command returns all pending replies
}

// decode converts the library's byte slices to strings. An error anywhere in a reply fails the whole reply.
func decode(value any) (_ any, err error) {
	switch v := value.(type) {
	case redis.Error:
		return nil, v
	case []byte:
		return string(v), nil
	case []any:
		for i := range v {
			if v[i], err = decode(v[i]); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}

// ping accepts the replies of a working server that does not offer PING, as to a user with only read commands.
func (p *pools) ping(ctx context.Context, address string) error {
	err := p.send(ctx, address, request{args: []any{"PING"}})[0].err
	if hasErrorPrefix(err, "NOPERM", "unknown command") && !errors.As(err, new(setupError)) {
		return nil
	}
	return err
}

// hasErrorPrefix reports whether err is an error reply that begins with one of the prefixes, after an optional "ERR".
func hasErrorPrefix(err error, prefixes ...string) bool {
	text, answered := errors.AsType[redis.Error](err)
	for _, prefix := range prefixes {
		if answered && strings.HasPrefix(strings.TrimPrefix(string(text), "ERR "), prefix) {
			return true
		}
	}
	return false
}

// isCommandError reports whether a working server rejected one command, as opposed to a server that can serve none.
func isCommandError(err error) bool {
	_, answered := errors.AsType[redis.Error](err)
	return answered && !hasErrorPrefix(err, "LOADING", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOAUTH", "WRONGPASS", "max number of clients")
}

func isClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
