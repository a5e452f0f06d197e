// Package authpgsql is the plugin that reads passwords and access rules of clients from
// PostgreSQL.
package authpgsql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/sqlauth"
)

var database = sqlauth.Database{
	Plugin: "auth_pgsql", Prefix: "auth.pgsql", Name: "PostgreSQL", Port: 5432, User: "root",
	Superuser:   "the boolean true",
	IsSuperuser: func(value any) bool { return value == true },
	Dialect:     placeholder.PostgreSQL,
	Verify:      verify,
	Answered:    func(err error) bool { return sqlState(err) != "" },
	ConnectionLost: func(err error) bool {
		return errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
			slices.Contains([]string{adminShutdown, crashShutdown, cannotConnectNow, idleSessionTimeout}, sqlState(err))
	},
	Rejection: rejection,
	WrongCredentials: func(err error) bool {
		return strings.HasPrefix(sqlState(err), invalidAuthorization) || strings.Contains(rejection(err), poolerWrongPassword)
	},
	NoTable:   func(err error) bool { return sqlState(err) == undefinedTable },
	BadValue:  isBadParameter,
	Connector: connector,
}

// SQLSTATE codes.
const (
	undefinedTable       = "42P01"
	adminShutdown        = "57P01"
	crashShutdown        = "57P02"
	cannotConnectNow     = "57P03"
	idleSessionTimeout   = "57P05"
	unknownDatabase      = "3D000"
	noPrivilege          = "42501"
	invalidAuthorization = "28" // a class of codes
	dataException        = "22" // a class of codes
)

// sqlState returns "" for an error that is not from the server.
func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

const poolerWrongPassword = "authentication failed"

// poolerRejections are parts of the messages of PgBouncer, which has one code for all its errors.
var poolerRejections = []string{poolerWrongPassword, "no such database", "no such user"}

func rejection(err error) string {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return ""
	}
	byPooler := slices.ContainsFunc(poolerRejections, func(text string) bool { return strings.Contains(e.Message, text) })
	if byPooler || strings.HasPrefix(e.Code, invalidAuthorization) || e.Code == unknownDatabase || e.Code == noPrivilege {
		return e.Message
	}
	return ""
}

// inParameter matches the context of an error that arose while a parameter was read, in any language of the server:
// "unnamed portal parameter $1 = '...'". An error inside a function has further lines.
var inParameter = regexp.MustCompile(`^[^\n$"]*\$\d+[^\n]*$`)

// isBadParameter tells a value that is not valid for its parameter from the same error about stored data.
func isBadParameter(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(e.Code, dataException) && inParameter.MatchString(e.Where)
}

// verify uses the unnamed statement. A named one would stay behind on a server connection of a transaction pooler,
// such as PgBouncer, and collide with the next attempt.
func verify(ctx context.Context, c *sql.Conn, q placeholder.Query) error {
	return c.Raw(func(driverConn any) error {
		_, err := driverConn.(*conn).pg.Prepare(ctx, "", q.Text, nil)
		return err
	})
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        database.Plugin,
		Description: "EMQ X Authentication/ACL with PostgreSQL",
		Keys: append(database.Keys(), config.Key{
			Name: "auth.pgsql.encoding", Type: config.String, Default: "utf8", Plugin: database.Plugin,
			Doc: "Accepted and ignored, as in EMQ: names and passwords are UTF-8.",
		}),
		New:         func() plugins.Plugin { return &sqlauth.Plugin{Database: database} },
		ServerKeys:  []string{"auth.pgsql.server"},
		SentSecrets: []string{"auth.pgsql.password"},
	}
}

// environment serializes baseConfig.
var environment sync.Mutex

// baseConfig returns settings in which libpq's variables and files choose no server, account or certificate. The
// driver has no way to override PGSERVICE, so that variable is hidden while the driver reads the environment.
func baseConfig() (*pgconn.Config, error) {
	environment.Lock()
	defer environment.Unlock()
	if service, ok := os.LookupEnv("PGSERVICE"); ok {
		_ = os.Unsetenv("PGSERVICE") // both calls fail only for an invalid name
		defer os.Setenv("PGSERVICE", service)
	}
	return pgconn.ParseConfig("host=localhost port=5432 user=x password=x dbname=x connect_timeout=5 passfile=/dev/null target_session_attrs=any " +
		"client_encoding=UTF8 " + // the default is the database's encoding, in which a name would find no row
		"sslmode=disable sslnegotiation=postgres sslcertmode=allow sslrootcert='' sslcert='' sslkey=''")
}

func connector(c sqlauth.Connection) (driver.Connector, error) {
	p, err := baseConfig()
	if err != nil {
		return nil, fmt.Errorf("settings of the PostgreSQL driver: %w", err)
	}
	host, service, err := net.SplitHostPort(c.Addr)
	if err != nil { // a Unix socket: the driver needs its directory and the port in its file name
		host, service = filepath.Dir(c.Addr), strings.TrimPrefix(filepath.Base(c.Addr), ".s.PGSQL.")
		if !strings.Contains(c.Addr, ".s.PGSQL.") {
			host, service = c.Addr, "5432"
		}
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("%s is not a PostgreSQL socket such as /run/postgresql/.s.PGSQL.5432: %w", c.Addr, err)
	}
	p.Host, p.Port = host, uint16(port)
	p.User, p.Password, p.Database, p.TLSConfig, p.ConnectTimeout, p.Fallbacks = c.User, c.Password, c.Database, c.TLS, c.Timeout, nil
	return pgConnector{p}, nil
}
