package authpgsql

import (
	"context"
	"database/sql/driver"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/pgconnect"
)

// This file is the part of a database/sql driver that sqlauth needs: queries with text parameters. The library's own driver
// would link its whole type system, which is 2.8 MB.

// The OIDs of the built-in types whose values are not plain text.
const (
	oidBool   = 16
	oidBytea  = 17
	oidInt8   = 20
	oidInt2   = 21
	oidInt4   = 23
	oidBpchar = 1042
)

// pingAfter is how long a connection may be idle before it is checked, so that a restart of the server costs no login.
const pingAfter = time.Second

var errOnlyQueries = fmt.Errorf("%w: the driver only runs queries", errors.ErrUnsupported)

// pgConnector implements [driver.Connector].
type pgConnector struct{ config *pgconn.Config }

func (c pgConnector) Driver() driver.Driver            { return c }
func (c pgConnector) Open(string) (driver.Conn, error) { return c.Connect(context.Background()) }

func (c pgConnector) Connect(ctx context.Context) (driver.Conn, error) {
	pg, _, err := pgconnect.Connect(ctx, c.config)
	if err != nil {
		return nil, err
	}
	return &conn{pg: pg, used: time.Now()}, nil
}

type conn struct {
	pg   *pgconn.PgConn
	used time.Time
}

func (c *conn) Prepare(string) (driver.Stmt, error) { return nil, errOnlyQueries }
func (c *conn) Begin() (driver.Tx, error)           { return nil, errOnlyQueries }

func (c *conn) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return c.pg.Close(ctx)
}

func (c *conn) Ping(ctx context.Context) error {
	if c.pg.IsClosed() || c.pg.Ping(ctx) != nil {
		return driver.ErrBadConn
	}
	return nil
}

// ResetSession runs before a connection is reused.
func (c *conn) ResetSession(ctx context.Context) error {
	if c.pg.IsClosed() || c.pg.TxStatus() != 'I' {
		return driver.ErrBadConn
	}
	idle := time.Since(c.used)
	if c.used = time.Now(); idle > pingAfter {
		return c.Ping(ctx)
	}
	return nil
}

// QueryContext uses the unnamed statement, which needs one round trip and works behind a transaction pooler.
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	params := make([][]byte, len(args)) // nil is NULL
	for i, arg := range args {
		if text, ok := arg.Value.(string); ok {
			params[i] = append([]byte{}, text...)
		} else if arg.Value != nil {
			return nil, fmt.Errorf("parameter $%d is a %T, not text", i+1, arg.Value)
		}
	}
	r := &rows{result: c.pg.ExecParams(ctx, query, params, nil, nil, nil)}
	r.fields = append(r.fields, r.result.FieldDescriptions()...)
	if r.hasRow = r.result.NextRow(); !r.hasRow {
		if err := r.Close(); pgconn.SafeToRetry(err) {
			return nil, driver.ErrBadConn
		} else if err != nil {
			return nil, err
		}
	}
	return r, nil
}

type rows struct {
	result *pgconn.ResultReader
	fields []pgconn.FieldDescription
	hasRow bool // result is at a row that Next has not returned
}

func (r *rows) Columns() (names []string) {
	for _, f := range r.fields {
		names = append(names, f.Name)
	}
	return names
}

func (r *rows) Close() error {
	_, err := r.result.Close()
	return err
}

func (r *rows) Next(into []driver.Value) (err error) {
	if !r.hasRow && !r.result.NextRow() {
		if err := r.Close(); err != nil {
			return err
		}
		return io.EOF
	}
	r.hasRow = false
	for i, text := range r.result.Values() {
		if into[i] = nil; text == nil {
			continue
		}
		if into[i], err = decode(r.fields[i].DataTypeOID, string(text)); err != nil {
			return fmt.Errorf("column %s: %w", r.fields[i].Name, err)
		}
	}
	return nil
}

// decode converts a value from PostgreSQL's text format.
func decode(oid uint32, text string) (driver.Value, error) {
	switch oid {
	case oidBool:
		return text == "t", nil
	case oidInt2, oidInt4, oidInt8:
		return strconv.ParseInt(text, 10, 64)
	case oidBpchar: // the padding of char(n) has no meaning
		return strings.TrimRight(text, " "), nil
	case oidBytea:
		return decodeBytea(text)
	}
	return text, nil
}

// decodeBytea reads both formats that the server's setting bytea_output can select.
func decodeBytea(text string) ([]byte, error) {
	if digits, isHex := strings.CutPrefix(text, `\x`); isHex {
		return hex.DecodeString(digits)
	}
	data := []byte{}
	for text != "" {
		b, size := text[0], 1
		if strings.HasPrefix(text, `\\`) {
			size = 2
		} else if b == '\\' {
			n, err := strconv.ParseUint(text[1:min(4, len(text))], 8, 8)
			if err != nil || len(text) < 4 {
				return nil, errors.New("invalid escape sequence in a bytea value")
			}
			b, size = byte(n), 4
		}
		data, text = append(data, b), text[size:]
	}
	return data, nil
}

var (
	_ driver.QueryerContext  = (*conn)(nil)
	_ driver.Pinger          = (*conn)(nil)
	_ driver.SessionResetter = (*conn)(nil)
)
