// Package authmysql is the plugin that reads passwords and access rules of clients from MySQL
// and MariaDB.
package authmysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/sqlauth"
)

var database = sqlauth.Database{
	Plugin: "auth_mysql", Prefix: "auth.mysql", Name: "MySQL", Port: 3306,
	Superuser:   "the integer 1",
	IsSuperuser: func(value any) bool { return value == int64(1) },
	Folds:       true,
	Dialect:     placeholder.MySQL,
	Prepares:    true,
	Verify:      verify,
	Answered:    func(err error) bool { return errorNumber(err) != 0 },
	ConnectionLost: func(err error) bool {
		return errors.Is(err, mysql.ErrInvalidConn) || errors.Is(err, driver.ErrBadConn) ||
			slices.Contains([]uint16{serverShutdown, connectionKilled, idleTimeout}, errorNumber(err))
	},
	Rejection:        rejection,
	WrongCredentials: func(err error) bool { return slices.Contains(credentialErrors, errorNumber(err)) },
	NoTable:          func(err error) bool { return errorNumber(err) == noSuchTable },
	BadValue:         isBadValue,
	Connector:        connector,
}

// Error numbers of the server.
const (
	serverShutdown   = 1053
	noSuchTable      = 1146
	collationMix     = 1267
	cannotConvert    = 3988 // MySQL
	connectionKilled = 1927 // MariaDB
	idleTimeout      = 4031 // MySQL
)

// errorNumber returns 0 for an error that is not from the server.
func errorNumber(err error) uint16 {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number
	}
	return 0
}

// isBadValue reports whether a parameter has a character that the character set of its column lacks, such as an emoji in utf8mb3. The
// server converts any other text to the type of a column.
//
// MariaDB reports that as a mix of collations, as it does for a query that compares two unlike columns. Such a query fails when it is
// prepared, and has no operand that is coercible, as a parameter is.
func isBadValue(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok || errors.Is(err, sqlauth.ErrNotPrepared) {
		return false
	}
	return e.Number == cannotConvert || e.Number == collationMix && strings.Contains(e.Message, "COERCIBLE")
}

// credentialErrors are the loginErrors that deny access to the user, and not only to a database.
var credentialErrors = []uint16{1045, 1698}

// loginErrors are the numbers of the errors that reject a login.
var loginErrors = []uint16{
	1044, 1045, 1698, // access denied
	1049,       // unknown database
	1130,       // host not allowed
	1820, 1862, // password expired
	3118, 4151, // account locked, in MySQL and in MariaDB
	3159, // TLS required
}

func rejection(err error) string {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && slices.Contains(loginErrors, e.Number) {
		return e.Message
	}
	return ""
}

func verify(ctx context.Context, conn *sql.Conn, q placeholder.Query) error {
	if q.NeedsBackslashEscapes {
		var mode string
		if err := conn.QueryRowContext(ctx, "select @@sql_mode").Scan(&mode); err != nil {
			return err
		}
		if strings.Contains(mode, "NO_BACKSLASH_ESCAPES") {
			return errors.New("the server's sql_mode has NO_BACKSLASH_ESCAPES: give each LIKE with a placeholder a clause such as ESCAPE '!', and use no backslash in a string with a placeholder")
		}
	}
	s, err := conn.PrepareContext(ctx, q.Text)
	if err != nil {
		return err
	}
	return s.Close()
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        database.Plugin,
		Description: "EMQ X Authentication/ACL with MySQL",
		Keys:        database.Keys(),
		New:         func() plugins.Plugin { return &sqlauth.Plugin{Database: database} },
		ServerKeys:  []string{"auth.mysql.server"},
		SentSecrets: []string{"auth.mysql.password"},
	}
}

func connector(c sqlauth.Connection) (driver.Connector, error) {
	m := mysql.NewConfig()
	m.Net, m.Addr = "tcp", c.Addr
	if strings.HasPrefix(c.Addr, "/") {
		m.Net = "unix"
	}
	m.User, m.Passwd, m.DBName, m.TLS, m.Timeout = c.User, c.Password, c.Database, c.TLS, c.Timeout
	m.Logger = &mysql.NopLogger{} // failures come back as errors
	// A server may ignore the character set of the handshake, so it is set again on each connection.
	if err := m.Apply(mysql.Charset("utf8mb4", "utf8mb4_general_ci")); err != nil {
		return nil, fmt.Errorf("settings of the MySQL driver: %w", err)
	}
	to, err := mysql.NewConnector(m)
	if err != nil {
		return nil, fmt.Errorf("settings of the MySQL driver: %w", err)
	}
	return to, nil
}
