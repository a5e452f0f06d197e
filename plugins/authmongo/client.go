package authmongo

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// minVersion is the oldest MongoDB release that the driver supports.
const minVersion = "4.4"

// maxStaleness keeps a secondary that is cut off from the primary from admitting deleted users. MongoDB allows no lower value.
const maxStaleness = 90 * time.Second

// isInterrupted reports whether the driver itself has ended a heartbeat, as it does after a rejected login.
func isInterrupted(e *event.ServerHeartbeatFailedEvent) bool {
	return errors.Is(e.Failure, context.Canceled) || errors.Is(e.Failure, net.ErrClosed)
}

// logFailedServers returns a monitor that names the servers that the driver passes over. The health check reports only the
// failure of all.
func logFailedServers(log *slog.Logger) *event.ServerMonitor {
	var limit loglimit.Limiter
	return &event.ServerMonitor{ServerHeartbeatFailed: func(e *event.ServerHeartbeatFailedEvent) {
		if isInterrupted(e) {
			return
		}
		if suppressed, ok := limit.Allow(time.Minute); ok {
			address, _, _ := strings.Cut(e.ConnectionID, "[-")
			log.Warn("MongoDB server failed", "server", address, "err", e.Failure, loglimit.Key, suppressed)
		}
	}}
}

// clientOptions returns the driver's options for the configuration.
func (a *authMongo) clientOptions(cfg *config.Config) (*options.ClientOptions, error) {
	get := func(name string) string { return strings.TrimSpace(cfg.String(prefix + name)) }
	a.timeout, a.pool = cfg.Duration(prefix+"query_timeout"), cfg.Int(prefix+"pool")
	o := options.Client()
	if server := get("server"); strings.Contains(server, "://") {
		o.ApplyURI(server)
	} else {
		var hosts []string
		for text := range strings.FieldsFuncSeq(server, func(r rune) bool { return r == ',' || r == ' ' }) {
			addr, err := backend.Address(text, 27017)
			if err != nil {
				return nil, fmt.Errorf("%sserver: %w", prefix, err)
			}
			hosts = append(hosts, addr)
		}
		o.SetHosts(hosts)
		switch get("type") {
		case "single":
			o.SetDirect(len(hosts) == 1)
		case "rs":
			if set := get("rs_set_name"); set != "" {
				o.SetReplicaSet(set)
			}
		}
	}
	if login := get("login"); login != "" {
		o.SetAuth(options.Credential{Username: login, Password: cfg.Secret(prefix + "password").Reveal(), AuthSource: get("auth_source")})
	}
	a.advice = backend.AdviceFor(prefix + "ssl_opts")
	readKeys := backend.AuthTLS
	if o.TLSConfig != nil { // the connection string has the certificate verified, unless it states otherwise
		a.advice.UnknownCA = "in " + prefix + "server, set tlsCAFile to its CA, or tlsInsecure=true to skip the check"
		a.advice.WrongName = "in " + prefix + "server, use a host name that it has"
		readKeys = backend.TLS
	}
	if cfg.Bool(prefix + "ssl") {
		t, err := readKeys(cfg, prefix+"ssl_opts")
		if err == nil && o.TLSConfig != nil {
			err = applyURITLS(t, o.TLSConfig)
		}
		if err != nil {
			return nil, fmt.Errorf("TLS to the MongoDB server: %w", err)
		}
		o.SetTLSConfig(t)
	}
	if get("r_mode") == "slave_ok" {
		o.SetReadPreference(readpref.SecondaryPreferred(readpref.WithMaxStaleness(maxStaleness)))
	}
	o.SetAppName("lacewing").SetMaxPoolSize(uint64(a.pool) + 1).SetServerSelectionTimeout(a.timeout).SetConnectTimeout(a.timeout)
	return o, o.Validate()
}

// applyURITLS adds the TLS options of a connection string to those of the keys. The certificate is verified if either
// of them says so.
func applyURITLS(keys, uri *tls.Config) error {
	if keys.RootCAs != nil && uri.RootCAs != nil && !keys.RootCAs.Equal(uri.RootCAs) {
		return errors.New(prefix + "ssl_opts.cacertfile and tlsCAFile in " + prefix + "server name different CAs: remove one of them")
	}
	keys.InsecureSkipVerify = keys.InsecureSkipVerify && uri.InsecureSkipVerify
	keys.RootCAs = cmp.Or(keys.RootCAs, uri.RootCAs)
	keys.Certificates = uri.Certificates // used unless the keys name a certificate
	return nil
}

// displayName returns the server's address without credentials and options.
func displayName(server string) string {
	scheme, rest, ok := strings.Cut(server, "://")
	if !ok {
		return server
	}
	if _, hosts, found := strings.CutLast(rest, "@"); found {
		rest = hosts
	}
	host, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + host
}

// ping is the health check.
func (a *authMongo) ping(ctx context.Context) error {
	err := a.advice.AddTo(explain(a.client.Ping(ctx, readpref.Nearest())))
	if e, ok := errors.AsType[driver.Error](err); ok && e.Code == authenticationFailed {
		return backend.WrongCredentials(e)
	}
	return err
}

// find calls visit for at most limit documents, each of which is valid only during the call. It does not wait for a
// server that is known to be down.
func (a *authMongo) find(ctx context.Context, collection string, filter bson.D, limit int64, visit func(bson.Raw)) error {
	if err := a.server.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	cursor, err := a.db.Collection(collection).Find(ctx, filter, options.Find().SetLimit(limit))
	if err == nil {
		for cursor.Next(ctx) {
			visit(cursor.Current)
		}
		err = cursor.Err()
		_ = cursor.Close(ctx) // the server expires a cursor that was not closed
	}
	a.server.RecordResult(err)
	return a.advice.AddTo(explain(err))
}

// findOne returns the first matching document, or nil if there is none or the query fails.
func (a *authMongo) findOne(ctx context.Context, collection string, filter bson.D) (found bson.Raw, err error) {
	if err := a.find(ctx, collection, filter, 1, func(doc bson.Raw) { found = slices.Clone(doc) }); err != nil {
		return nil, err
	}
	return found, nil
}

// explain replaces a driver error with its cause. The driver reports every failure to connect as a timeout, which would
// make a rejected certificate count as an outage.
func explain(err error) error {
	if err == nil {
		return nil
	}
	if strings.Contains(err.Error(), "reports wire version") { // the driver has no type for it
		return fmt.Errorf("the server is too old: MongoDB %s or later is required: %w", minVersion, err)
	}
	selection, ok := errors.AsType[topology.ServerSelectionError](err)
	if !ok {
		return err
	}
	var cause error
	for _, server := range selection.Desc.Servers {
		if server.LastError != nil && (cause == nil || backend.IsUnreachable(cause)) {
			cause = fmt.Errorf("connect to %s: %w", server.Addr, server.LastError)
		}
	}
	return cmp.Or(cause, err)
}
