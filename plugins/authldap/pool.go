package authldap

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// pool is a connection pool for the servers of a directory.
type pool struct {
	dialer *dialer
	login  func(*ldap.Conn) error // run on each new connection; may be nil
	idle   chan *conn
	inUse  chan struct{} // one element for each connection in use
}

func newPool(size int, d *dialer, login func(*ldap.Conn) error) *pool {
	return &pool{dialer: d, login: login, idle: make(chan *conn, size), inUse: make(chan struct{}, size)}
}

// do runs a request on a connection. ctx must have a deadline. If an idle connection turns out to be broken, the
// request is sent again on another one.
func (p *pool) do(ctx context.Context, request func(*ldap.Conn) error) error {
	select {
	case p.inUse <- struct{}{}:
		defer func() { <-p.inUse }()
	case <-ctx.Done():
		return fmt.Errorf("wait for a connection to the directory: %w", ctx.Err())
	}
	for {
		c, fresh, err := p.take(ctx)
		if err != nil {
			return err
		}
		deadline := attemptDeadline(ctx, !fresh && len(p.dialer.servers) > 1)
		c.SetTimeout(max(time.Until(deadline), time.Millisecond))
		err = request(c.Conn)
		if !ldap.IsErrorWithCode(err, ldap.ErrorNetwork) && !c.IsClosing() {
			p.idle <- c // it has room for every connection
			return err
		}
		_ = c.Close()      // it is broken
		if isAnswer(err) { // some servers close the connection after a failed bind
			return err
		}
		if err = networkError(err, deadline); backend.IsUnreachable(err) {
			p.dialer.markFailed(c.server, err)
		}
		if fresh || ctx.Err() != nil {
			return err
		}
	}
}

func (p *pool) take(ctx context.Context) (c *conn, fresh bool, err error) {
	for {
		select {
		case c := <-p.idle:
			if !c.IsClosing() && !c.server.failedSince(c.opened) {
				return c, false, nil
			}
			_ = c.Close() // it may be closed already
		default:
			c, err := p.dialer.dial(ctx, p.login)
			return c, true, err
		}
	}
}

// close closes all connections. None may be in use.
func (p *pool) close() {
	for {
		select {
		case c := <-p.idle:
			_ = c.Close() // the server may have closed it
		default:
			return
		}
	}
}

// attemptDeadline returns the deadline of ctx, or half of the time until then if another server may have to be tried.
func attemptDeadline(ctx context.Context, leaveTime bool) time.Time {
	deadline, _ := ctx.Deadline()
	if leaveTime {
		return deadline.Add(-time.Until(deadline) / 2)
	}
	return deadline
}

// networkError tells a timeout from a lost connection. The library reports both with one code and without the cause.
func networkError(err error, deadline time.Time) error {
	if !time.Now().Before(deadline) {
		return backend.Unreachable(errors.New(err.Error()))
	}
	return fmt.Errorf("%w: %v", backend.ErrConnectionLost, err)
}

// isAnswer reports whether err is nil or the result of a server that works.
func isAnswer(err error) bool {
	result, ok := errors.AsType[*ldap.Error](err)
	return err == nil || ok && result.ResultCode < ldap.ErrorNetwork && !ldap.IsErrorAnyOf(err, ldap.LDAPResultBusy, ldap.LDAPResultUnavailable)
}
