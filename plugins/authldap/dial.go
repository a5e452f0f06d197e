package authldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// failureMemory is how long a server is tried last after it has failed.
const failureMemory = time.Minute

// dialer opens connections to the first server that answers.
type dialer struct {
	servers  []*server
	tls      *tls.Config // nil: no encryption
	starttls bool
	log      *slog.Logger
	hasBound atomic.Bool // a server has accepted a connection
}

type server struct {
	address  string
	failedAt atomic.Pointer[time.Time]
}

func (s *server) failedSince(t time.Time) bool {
	at := s.failedAt.Load()
	return at != nil && at.After(t)
}

type conn struct {
	*ldap.Conn
	server *server
	opened time.Time
}

func newDialer(cfg *config.Config, log *slog.Logger) (d *dialer, err error) {
	d = &dialer{starttls: cfg.Bool("auth.ldap.ssl.starttls"), log: log}
	for _, text := range cfg.List("auth.ldap.servers") {
		address, err := backend.Address(text, cfg.Int("auth.ldap.port"))
		if err != nil {
			return nil, fmt.Errorf("auth.ldap.servers: %w", err)
		}
		d.servers = append(d.servers, &server{address: address})
	}
	if len(d.servers) == 0 {
		return nil, errors.New("auth.ldap.servers is empty")
	}
	if cfg.Bool("auth.ldap.ssl") || d.starttls {
		if d.tls, err = backend.AuthTLS(cfg, "auth.ldap.ssl"); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// String lists the addresses of the servers.
func (d *dialer) String() string {
	var addresses []string
	for _, s := range d.servers {
		addresses = append(addresses, s.address)
	}
	return strings.Join(addresses, ",")
}

// markFailed moves a server to the end of the order, and makes the pools discard their idle connections to it.
func (d *dialer) markFailed(s *server, err error) {
	s.failedAt.Store(new(time.Now()))
	if len(d.servers) > 1 { // the health check reports only the failure of all
		d.log.Error("LDAP server failed: trying the other servers first", "server", s.address, "err", err)
	}
}

// dial connects to the first server that answers. Its error carries no LDAP result code, which callers would take for
// the result of their own request.
func (d *dialer) dial(ctx context.Context, login func(*ldap.Conn) error) (*conn, error) {
	var healthy, failed []*server
	for _, s := range d.servers {
		if s.failedSince(time.Now().Add(-failureMemory)) {
			failed = append(failed, s)
		} else {
			healthy = append(healthy, s)
		}
	}
	var errs []error
	for i, s := range append(healthy, failed...) {
		attempt, cancel := context.WithDeadline(ctx, attemptDeadline(ctx, i < len(d.servers)-1))
		c, err := d.connect(attempt, s.address, login)
		cancel()
		if err == nil {
			d.hasBound.Store(true)
			return &conn{Conn: c, server: s, opened: time.Now()}, nil
		}
		err = backend.AdviceFor("auth.ldap.ssl").AddTo(err)
		errs = append(errs, fmt.Errorf("directory server %s: %w", s.address, err))
		if errors.Is(ctx.Err(), context.Canceled) {
			break // the client has left, which says nothing about the server
		}
		d.markFailed(s, err)
		if isWrongPassword(err) && !d.hasBound.Load() {
			break // each replica would count the wrong password against the same account
		}
	}
	if i := slices.IndexFunc(errs, isWrongPassword); i >= 0 {
		return nil, backend.WrongCredentials(errors.New(errs[i].Error()))
	}
	if i := slices.IndexFunc(errs, isFailedBind); i >= 0 {
		return nil, backend.LoginRejected(errors.New(errs[i].Error()))
	}
	if slices.ContainsFunc(errs, isRejection) { // one server that answers rules out an outage
		return nil, errors.New(errors.Join(errs...).Error())
	}
	return nil, errors.Join(errs...)
}

func isWrongPassword(err error) bool {
	return ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials)
}

// isRejection reports whether a connection failed for another reason than the network.
func isRejection(err error) bool {
	return !backend.IsUnreachable(err) && !errors.Is(err, backend.ErrConnectionLost) && !errors.Is(err, io.EOF)
}

func (d *dialer) connect(ctx context.Context, address string, login func(*ldap.Conn) error) (*ldap.Conn, error) {
	network := "tcp"
	if strings.HasPrefix(address, "/") {
		network = "unix"
	}
	socket, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	_ = socket.SetDeadline(deadline) // a broken socket fails in the next step
	secure := d.tls
	if secure != nil && secure.ServerName == "" {
		secure = secure.Clone()
		secure.ServerName, _, _ = net.SplitHostPort(address)
	}
	stream := socket
	if secure != nil && !d.starttls {
		t := tls.Client(socket, secure)
		if err := t.HandshakeContext(ctx); err != nil {
			_ = socket.Close() // it is unusable
			return nil, fmt.Errorf("TLS: %w", err)
		}
		stream = t
	}
	c := ldap.NewConn(stream, stream != socket)
	c.SetTimeout(time.Until(deadline))
	c.Start()
	if err = d.greet(c, secure, login, deadline); err == nil {
		err = socket.SetDeadline(time.Time{})
	}
	if err != nil {
		_ = c.Close() // it is unusable
		return nil, err
	}
	return c, nil
}

// greet prepares a new connection. It always waits for an answer, because the kernel accepts connections for a server
// that hangs.
func (d *dialer) greet(c *ldap.Conn, secure *tls.Config, login func(*ldap.Conn) error, deadline time.Time) (err error) {
	if d.starttls {
		if err := c.StartTLS(secure); err != nil {
			if time.Now().Before(deadline) { // the library reports a rejected certificate as a network error
				return fmt.Errorf("StartTLS: %w", err)
			}
			return networkError(err, deadline)
		}
	}
	if login != nil {
		err = login(c)
	} else if err = probe(c, ""); isAnswer(err) { // the root DSE, which the server may well withhold
		return nil
	}
	if err != nil && !isAnswer(err) && (ldap.IsErrorWithCode(err, ldap.ErrorNetwork) || c.IsClosing()) {
		return networkError(err, deadline)
	}
	return err
}

// probe reads an entry without its attributes.
func probe(c *ldap.Conn, dn string) error {
	_, err := c.Search(ldap.NewSearchRequest(dn, ldap.ScopeBaseObject, ldap.NeverDerefAliases, 1, 0, false, "(objectClass=*)", []string{"1.1"}, nil))
	return err
}
