package sqlauth

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// query is one query of the configuration. Its Text is "" if it is off.
type query struct {
	placeholder.Query
	key       string
	statement atomic.Pointer[sql.Stmt] // set on first use if the Database prepares statements
	verified  bool                     // the server has accepted the query; used only by the health check
}

func (d Database) newQuery(cfg *config.Config, name string, known []string) (*query, error) {
	key := d.Prefix + "." + name
	compiled, err := placeholder.SQL(cfg.String(key), known, d.Dialect)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return &query{Query: compiled, key: key}, nil
}

// result is the answer to a query.
type result struct {
	columns []string
	rows    [][]any // see normalize
}

// record returns a row by the names of its columns.
func (r result) record(row int) backend.Record {
	fields := backend.Record{}
	for i, name := range r.columns {
		fields[name] = nil
		if value, ok := text(r.rows[row][i]); ok {
			fields[name] = value
		}
	}
	return fields
}

// run returns at most limit rows.
func (p *Plugin) run(ctx context.Context, q *query, values placeholder.Values, limit int) (r result, err error) {
	if login := p.Login(); login.Rejection != nil && p.db.Stats().OpenConnections == 0 { // each client would cost a failed login
		return r, login.Rejection
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	if p.emqx5 {
		values = values.AsInEMQX5()
	}
	args := q.Args(values)
	err = p.retry(ctx, func() (err error) {
		r, err = p.runOnce(ctx, q, args, limit)
		if p.Database.ConnectionLost(err) { // whatever closed this connection has probably closed the idle ones too
			p.db.SetMaxIdleConns(0)
			p.db.SetMaxIdleConns(p.pool)
		}
		return err
	})
	if err == nil || !p.Database.Answered(err) {
		p.server.RecordResult(err)
	}
	if err != nil {
		return r, fmt.Errorf("%s: %w", q.key, withoutPassword(err, q, values))
	}
	return r, nil
}

// redacted is an error whose text has been cleaned.
type redacted struct {
	text  string
	cause error
}

func (e redacted) Error() string { return e.text }
func (e redacted) Unwrap() error { return e.cause }

// withoutPassword removes the client's password from an error, because servers quote the values that they reject.
func withoutPassword(err error, q *query, values placeholder.Values) error {
	if !q.Uses("%P") {
		return err
	}
	password, _ := values("%P")
	text := err.Error()
	if i := strings.IndexAny(text, `'"`); i >= 0 { // a quoted value may be shortened or escaped
		text = text[:i] + config.Stars
	}
	if password != "" {
		text = strings.ReplaceAll(text, password, config.Stars)
	}
	return redacted{text, err}
}

// attempts is how often a request is sent. A connection that was closed while idle fails only when it is used.
const attempts = 3

// retry repeats a request until the server answers, with a result or with an error.
func (p *Plugin) retry(ctx context.Context, request func() error) (err error) {
	for range attempts {
		err = request()
		if p.Database.ConnectionLost(err) {
			err = fmt.Errorf("%w: %w", backend.ErrConnectionLost, err)
		} else if err == nil || p.Database.Answered(err) {
			break
		}
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

func (p *Plugin) runOnce(ctx context.Context, q *query, args []any, limit int) (r result, err error) {
	rows, err := p.send(ctx, q, args)
	if err != nil {
		return r, err
	}
	defer rows.Close() // read errors are in rows.Err
	types, err := rows.ColumnTypes()
	if err != nil {
		return r, err
	}
	for _, t := range types {
		r.columns = append(r.columns, t.Name())
	}
	for len(r.rows) < limit && rows.Next() {
		row, targets := make([]any, len(types)), make([]any, len(types))
		for i := range row {
			targets[i] = &row[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return r, err
		}
		for i, t := range types {
			row[i] = normalize(row[i], t.DatabaseTypeName())
		}
		r.rows = append(r.rows, row)
	}
	if err := rows.Err(); err != nil {
		return r, err
	}
	if len(types) == 0 {
		return r, errors.New("the query returns no columns")
	}
	return r, nil
}

// ErrNotPrepared matches an error that has occurred before the server got any value, so that no client can have caused it.
var ErrNotPrepared = errors.New("the query was not prepared")

type unprepared struct{ error }

func (e unprepared) Unwrap() []error { return []error{e.error, ErrNotPrepared} }

func (p *Plugin) send(ctx context.Context, q *query, args []any) (*sql.Rows, error) {
	if !p.Database.Prepares {
		return p.db.QueryContext(ctx, q.Text, args...)
	}
	if q.statement.Load() == nil {
		s, err := p.db.PrepareContext(ctx, q.Text)
		if err != nil {
			return nil, unprepared{err}
		}
		if !q.statement.CompareAndSwap(nil, s) {
			_ = s.Close() // another login was faster
		}
	}
	return q.statement.Load().QueryContext(ctx, args...)
}

// normalize converts a value of MySQL's type BIT, which arrives as bytes, to a number.
func normalize(value any, columnType string) any {
	if v, ok := value.([]byte); ok && columnType == "BIT" && len(v) <= 8 {
		return new(big.Int).SetBytes(v).Int64()
	}
	return value
}

// text returns a value as text. ok is false for NULL.
func text(v any) (s string, ok bool) {
	switch v := v.(type) {
	case nil:
		return "", false
	case string:
		return v, true
	case []byte:
		return string(v), true
	}
	return fmt.Sprint(v), true
}
