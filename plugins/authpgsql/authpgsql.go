// Package authpgsql is the plugin that reads passwords and access rules of clients from
// PostgreSQL.
package authpgsql

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/sqlauth"
)

var database = sqlauth.Database{
	Plugin: "auth_pgsql", Prefix: "auth.pgsql", Name: "PostgreSQL", Port: 5432, User: "root",
	Superuser:   "the boolean true",
	IsSuperuser: func(value any) bool { return value == true },
	Param:       func(n int) string { return "$" + strconv.Itoa(n) },
	Answered: func(err error) bool {
		_, is := errors.AsType[*pgconn.PgError](err)
		return is
	},
	NoTable: func(err error) bool {
		e, is := errors.AsType[*pgconn.PgError](err)
		return is && e.Code == "42P01" // undefined_table
	},
	Connector: connector,
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: database.Plugin,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with PostgreSQL"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with PostgreSQL"},
		Keys: append(database.Keys(), config.Key{
			Name: "auth.pgsql.encoding", Type: config.String, Default: "utf8", Plugin: database.Plugin,
			Doc: "Taken and not used, as in EMQ: names and passwords are UTF-8.",
		}),
		New: func() plugins.Plugin { return &sqlauth.Plugin{Database: database} },
	}
}

func connector(c sqlauth.Connection) (driver.Connector, error) {
	// Every parameter that libpq's variables and files could set is named: nothing but the configuration counts.
	p, err := pgx.ParseConfig("host=localhost port=5432 user=x password=x dbname=x sslmode=disable connect_timeout=5 passfile=/dev/null servicefile=/dev/null target_session_attrs=any")
	if err != nil {
		return nil, fmt.Errorf("settings of the PostgreSQL driver: %w", err)
	}
	host, service, err := net.SplitHostPort(c.Addr)
	if err != nil { // a socket; the driver wants its folder, and the port that is in its name
		host, service = filepath.Dir(c.Addr), strings.TrimPrefix(filepath.Base(c.Addr), ".s.PGSQL.")
		if !strings.Contains(c.Addr, ".s.PGSQL.") {
			host, service = c.Addr, "5432"
		}
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("%s is no socket of PostgreSQL: %w", c.Addr, err)
	}
	p.Host, p.Port = host, uint16(port)
	p.User, p.Password, p.Database, p.TLSConfig, p.ConnectTimeout, p.Fallbacks = c.User, c.Password, c.Database, c.TLS, c.Timeout, nil
	p.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // one round trip, also behind a pool that has no prepared statements
	return stdlib.GetConnector(*p), nil
}
