// Package pgconnect connects to the first PostgreSQL server that answers. The driver alone would spend the whole timeout
// on a silent host, or on a silent address of a host name.
package pgconnect

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// Connect is like [pgconn.ConnectConfig], but each server gets only a share of the time until the deadline of ctx. It also
// returns the addresses that it tried before the one that it connected to.
func Connect(ctx context.Context, config *pgconn.Config) (conn *pgconn.PgConn, skipped []string, err error) {
	c := config.Copy()
	hosts, addresses := resolveHosts(ctx, c)
	var dialTimeout time.Duration
	if deadline, limited := ctx.Deadline(); limited && addresses > 1 {
		// A TCP handshake needs little time, so it is divided among all addresses. A login takes several round trips.
		dialTimeout = time.Until(deadline) / time.Duration(addresses)
		if share := time.Until(deadline) / time.Duration(max(hosts, 2)); c.ConnectTimeout == 0 || share < c.ConnectTimeout {
			c.ConnectTimeout = share
		}
	}
	var mu sync.Mutex // the driver dials again, from another goroutine, to cancel a request
	var tried []string
	c.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		mu.Lock()
		if !slices.Contains(tried, address) {
			tried = append(tried, address)
		}
		mu.Unlock()
		if dialTimeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, dialTimeout)
			defer cancel()
		}
		return config.DialFunc(ctx, network, address)
	}
	if conn, err = pgconn.ConnectConfig(ctx, c); err != nil {
		return nil, nil, lastAttempts(err)
	}
	mu.Lock()
	defer mu.Unlock()
	return conn, tried[:len(tried)-1], nil
}

// resolveHosts looks up the host names of c, and counts the servers and their addresses. It gives each address its own
// entries in c. The driver would otherwise try all addresses with TLS and then all without, and so wait twice for a silent one.
func resolveHosts(ctx context.Context, c *pgconn.Config) (hosts, addresses int) {
	type result struct {
		addresses []string
		err       error
	}
	var entries []*pgconn.FallbackConfig
	var results []result // of the entries that the driver looks up, which it does in order
	rest := append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
	for ; len(rest) > 0; hosts++ {
		n := 1 // a server may be listed with and without TLS
		for n < len(rest) && rest[n].Host == rest[0].Host && rest[n].Port == rest[0].Port {
			n++
		}
		server := rest[:n]
		rest = rest[n:]
		if network, _ := pgconn.NetworkAddress(server[0].Host, server[0].Port); network != "tcp" {
			entries, addresses = append(entries, server...), addresses+1
			continue
		}
		found, err := c.LookupFunc(ctx, server[0].Host)
		if len(found) == 0 {
			entries, results = append(entries, server[0]), append(results, result{err: err})
		}
		for _, address := range found {
			entries, results = append(entries, server...), append(results, slices.Repeat([]result{{addresses: []string{address}}}, n)...)
		}
		addresses += len(found)
	}
	c.Fallbacks = entries[1:]
	c.LookupFunc = func(context.Context, string) ([]string, error) {
		r := results[0]
		results = results[1:]
		return r.addresses, r.err
	}
	return hosts, addresses
}

// lastAttempts reduces the driver's error to the last attempt at each address. An earlier one is usually a harmless
// attempt with TLS.
func lastAttempts(err error) error {
	joined, ok := errors.Unwrap(err).(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	address := func(attempt error) string { return strings.SplitN(attempt.Error(), " (", 2)[0] }
	var last []error
	for _, attempt := range joined.Unwrap() {
		last = append(slices.DeleteFunc(last, func(e error) bool { return address(e) == address(attempt) }), attempt)
	}
	return errors.Join(last...)
}
