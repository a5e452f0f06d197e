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

// resolveHosts looks up the host names of c, and makes c use the results. It counts the distinct servers and their addresses.
func resolveHosts(ctx context.Context, c *pgconn.Config) (hosts, addresses int) {
	type result struct {
		addresses []string
		err       error
	}
	results, seen := map[string]result{}, map[pgconn.FallbackConfig]bool{}
	for _, f := range append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port}}, c.Fallbacks...) {
		server := pgconn.FallbackConfig{Host: f.Host, Port: f.Port} // it is listed with and without TLS
		if seen[server] {
			continue
		}
		r := result{addresses: []string{f.Host}}
		if network, _ := pgconn.NetworkAddress(f.Host, f.Port); network == "tcp" {
			r.addresses, r.err = c.LookupFunc(ctx, f.Host)
		}
		seen[server], results[f.Host], addresses = true, r, addresses+len(r.addresses)
	}
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) {
		return results[host].addresses, results[host].err
	}
	return len(seen), addresses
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
