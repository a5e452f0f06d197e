package authldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// pool is connections to a directory.
type pool struct {
	servers  []string
	tls      *tls.Config // nil: none
	starttls bool
	// login is done on each new connection.
	login func(*ldap.Conn) error
	idle  chan *ldap.Conn
	turns chan struct{} // one for each connection in use
}

func newPool(size int, like pool) *pool {
	like.idle, like.turns = make(chan *ldap.Conn, size), make(chan struct{}, size)
	return &like
}

// do asks something on a connection. ctx has a deadline. What turns out to be dead costs
// nobody an answer: the server may have closed all of them while they were idle.
func (p *pool) do(ctx context.Context, ask func(*ldap.Conn) error) error {
	select {
	case p.turns <- struct{}{}:
		defer func() { <-p.turns }()
	case <-ctx.Done():
		return fmt.Errorf("wait for a connection to the directory: %w", ctx.Err())
	}
	for {
		c, fresh, err := p.take(ctx)
		if err != nil {
			return err
		}
		deadline, _ := ctx.Deadline()
		c.SetTimeout(max(time.Until(deadline), time.Millisecond))
		err = ask(c)
		if !ldap.IsErrorWithCode(err, ldap.ErrorNetwork) && !c.IsClosing() {
			p.idle <- c // has room for all turns
			return err
		}
		_ = c.Close() // it is broken
		if fresh || ctx.Err() != nil {
			return err
		}
	}
}

func (p *pool) take(ctx context.Context) (c *ldap.Conn, fresh bool, err error) {
	for {
		select {
		case c := <-p.idle:
			if !c.IsClosing() {
				return c, false, nil
			}
		default:
			c, err := p.dial(ctx)
			return c, true, err
		}
	}
}

// dial connects to the first server that answers.
func (p *pool) dial(ctx context.Context) (*ldap.Conn, error) {
	var faults []error
	for i, s := range p.servers {
		some, cancel := ctx, context.CancelFunc(func() {})
		if deadline, _ := ctx.Deadline(); i < len(p.servers)-1 { // one that hangs leaves time for the others
			some, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		}
		c, err := p.connect(some, s)
		cancel()
		if err == nil {
			return c, nil
		}
		faults = append(faults, fmt.Errorf("directory server %s: %w", s, err))
	}
	return nil, errors.Join(faults...)
}

func (p *pool) connect(ctx context.Context, server string) (*ldap.Conn, error) {
	network := "tcp"
	if strings.HasPrefix(server, "/") {
		network = "unix"
	}
	wire, err := new(net.Dialer).DialContext(ctx, network, server)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	deadline, _ := ctx.Deadline()
	_ = wire.SetDeadline(deadline) // until it is ready; a broken one shows below
	secure := p.tls
	if secure != nil && secure.ServerName == "" {
		secure = secure.Clone()
		secure.ServerName, _, _ = net.SplitHostPort(server)
	}
	stream := wire
	if secure != nil && !p.starttls {
		t := tls.Client(wire, secure)
		if err := t.HandshakeContext(ctx); err != nil {
			_ = wire.Close() // it was of no use
			return nil, fmt.Errorf("TLS: %w", err)
		}
		stream = t
	}
	c := ldap.NewConn(stream, stream != wire)
	c.SetTimeout(time.Until(deadline))
	c.Start()
	if secure != nil && p.starttls {
		err = c.StartTLS(secure)
	}
	if err == nil && p.login != nil {
		err = p.login(c)
	}
	if err == nil {
		err = wire.SetDeadline(time.Time{})
	}
	if err != nil {
		_ = c.Close() // it was of no use
		return nil, err
	}
	return c, nil
}

// close ends all connections. None is in use any more.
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
