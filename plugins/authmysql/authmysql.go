// Package authmysql is the plugin that reads passwords and access rules of clients from MySQL
// and MariaDB.
package authmysql

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/sqlauth"
)

var database = sqlauth.Database{
	Plugin: "auth_mysql", Prefix: "auth.mysql", Name: "MySQL", Port: 3306,
	Superuser:   "the integer 1",
	IsSuperuser: func(value any) bool { return value == int64(1) },
	Folds:       true,
	Param:       func(int) string { return "?" },
	Answered: func(err error) bool {
		_, is := errors.AsType[*mysql.MySQLError](err)
		return is
	},
	NoTable: func(err error) bool {
		e, is := errors.AsType[*mysql.MySQLError](err)
		return is && e.Number == 1146 // ER_NO_SUCH_TABLE
	},
	Connector: connector,
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: database.Plugin,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with MySQL"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with MySQL"},
		Keys: database.Keys(),
		New:  func() plugins.Plugin { return &sqlauth.Plugin{Database: database} },
	}
}

func connector(c sqlauth.Connection) (driver.Connector, error) {
	m := mysql.NewConfig()
	m.Net, m.Addr = "tcp", c.Addr
	if strings.HasPrefix(c.Addr, "/") {
		m.Net = "unix"
	}
	m.User, m.Passwd, m.DBName, m.TLS, m.Timeout = c.User, c.Password, c.Database, c.TLS, c.Timeout
	m.InterpolateParams = true    // the driver quotes the values: one round trip, and no statement that stays
	m.Logger = &mysql.NopLogger{} // what fails comes back as an error
	to, err := mysql.NewConnector(m)
	if err != nil {
		return nil, fmt.Errorf("settings of the MySQL driver: %w", err)
	}
	return to, nil
}
