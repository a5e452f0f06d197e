package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/pgconnect"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

func compilePostgreSQL(s *settings) (target, error) {
	options, err := parseLibpqOptions(s.url)
	if err != nil {
		return nil, err
	}
	return compileSQL(s, placeholder.PostgreSQL, func(ctx context.Context, t *sqlTarget) (database, error) { return openPostgreSQL(ctx, t, options) })
}

// postgreSQL is a database. It uses only the unnamed statement, and only within a transaction, so it works behind a
// transaction pooler.
type postgreSQL struct {
	*sqlTarget
	conn    *pgconn.PgConn
	types   []*pgType          // of the parameters of one row
	catalog map[uint32]*pgType // the types that have been looked up, by OID
}

// pgInvalidAuthorization is the class of the SQLSTATE codes for a failed login.
const pgInvalidAuthorization = "28"

func openPostgreSQL(ctx context.Context, t *sqlTarget, options libpqOptions) (database, error) {
	s, u := t.settings, *t.settings.url
	if s.username != "" {
		u.User = url.User(s.username)
	}
	c, err := pgconn.ParseConfig(u.String())
	if e, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		return nil, fmt.Errorf("url has an invalid option: %w", cmp.Or(e.Unwrap(), err))
	} else if err != nil {
		return nil, err
	}
	c.Password = cmp.Or(s.password, c.Password)
	c.RuntimeParams["client_encoding"] = "UTF8"
	if secure, err := s.tls(); err != nil {
		return nil, err
	} else if secure != nil { // replaces sslmode for all hosts
		c.TLSConfig = secure.Clone()
		c.TLSConfig.ServerName = cmp.Or(secure.ServerName, c.Host)
		for _, f := range c.Fallbacks {
			f.TLSConfig = secure.Clone()
			f.TLSConfig.ServerName = cmp.Or(secure.ServerName, f.Host)
		}
	}
	options.apply(c, &u)
	conn, skipped, err := pgconnect.Connect(ctx, c)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && strings.HasPrefix(e.Code, pgInvalidAuthorization) {
		return nil, fmt.Errorf("log in: %w", e)
	} else if err != nil {
		return nil, err
	}
	for _, address := range skipped {
		t.log.Warn("PostgreSQL server passed over: it is unreachable or does not match target_session_attrs", "server", address)
	}
	db := &postgreSQL{sqlTarget: t, conn: conn, catalog: map[uint32]*pgType{}}
	if err := db.describe(ctx); err != nil {
		db.close()
		return nil, err
	}
	return db, nil
}

// describe has the server check the statement and report the types of its parameters.
func (db *postgreSQL) describe(ctx context.Context) error {
	description, err := db.conn.Prepare(ctx, "", db.text(1), nil)
	if err == nil && len(description.ParamOIDs) != len(db.parameters) {
		err = errors.New("the server finds a different number of parameters")
	}
	if err != nil {
		return fmt.Errorf("check sql: %w", err)
	}
	db.types = db.types[:0]
	for _, oid := range description.ParamOIDs {
		t, err := db.lookUpType(ctx, oid)
		if err != nil {
			return err
		}
		db.types = append(db.types, t)
	}
	return nil
}

func (db *postgreSQL) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = db.conn.Close(ctx) // the server rolls back in any case
}

func texts(values ...string) (out [][]byte) {
	for _, v := range values {
		out = append(out, []byte(v))
	}
	return out
}

func (db *postgreSQL) hasPositions(ctx context.Context) (bool, error) {
	r := db.conn.ExecParams(ctx, "SELECT 1 WHERE to_regclass($1) IS NOT NULL", texts(db.table), nil, nil, nil).Read()
	return len(r.Rows) > 0, r.Err
}

func (db *postgreSQL) createPositions(ctx context.Context) error {
	return db.conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+db.table+
		" (sink text, series text, written text NOT NULL, updated_at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (sink, series))").Close()
}

func (db *postgreSQL) begin(ctx context.Context, sink string, series []string) ([]string, error) {
	var b pgconn.Batch
	b.ExecParams("BEGIN ISOLATION LEVEL READ COMMITTED", nil, nil, nil, nil)
	// The timeout releases the lock of a lost node. An asynchronous commit could lose rows that have left the queue.
	b.ExecParams("SELECT set_config('idle_in_transaction_session_timeout', $1, true), "+
		"CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'local', true) END",
		texts(strconv.FormatInt(db.settings.timeout.Milliseconds(), 10)), nil, nil, nil)
	for _, name := range series {
		b.ExecParams("INSERT INTO "+db.table+" AS p (sink, series, written) VALUES ($1, $2, '') "+
			"ON CONFLICT (sink, series) DO UPDATE SET written = p.written RETURNING written", texts(sink, name), nil, nil, nil)
	}
	results, err := db.conn.ExecBatch(ctx, &b).ReadAll()
	if err != nil {
		return nil, err
	}
	var positions []string
	for _, r := range results[max(len(results)-len(series), 0):] {
		if len(r.Rows) == 1 {
			positions = append(positions, string(r.Rows[0][0]))
		}
	}
	if len(positions) != len(series) {
		return nil, errors.New("the server returned no position")
	}
	return positions, nil
}

func (db *postgreSQL) execute(ctx context.Context, sink string, rows []*queuedRow, series, positions []string) (ignored int, err error) {
	// A column's type may have changed. From here on, the transaction's lock on the table prevents that.
	if err := db.describe(ctx); err != nil {
		return 0, outage{err}
	}
	if err := db.checkRows(rows, func(i int) bool { return !db.types[i].isBinary() }); err != nil {
		return 0, db.rollBack(ctx, err)
	}
	var b pgconn.Batch
	var values [][]byte
	buf, prepared := make([]byte, 0, 1024), 0
	for chunk := range slices.Chunk(rows, db.maxRows()) {
		values, buf = values[:0], buf[:0]
		for _, r := range chunk {
			for i, t := range db.parameters {
				v, start := argument(t, r), len(buf)
				if isMissing(v) {
					values = append(values, nil)
					continue
				}
				buf = appendParameter(buf, db.types[i], v, t, r)
				values = append(values, buf[start:])
			}
		}
		if len(chunk) == prepared { // the unnamed statement still exists
			b.ExecPrepared("", values, nil, nil)
		} else {
			b.ExecParams(db.text(len(chunk)), values, nil, nil, nil)
			prepared = len(chunk)
		}
	}
	for i, name := range series {
		b.ExecParams("UPDATE "+db.table+" SET written = $3, updated_at = now() WHERE sink = $1 AND series = $2", texts(sink, name, positions[i]), nil, nil, nil)
	}
	// After an error, the server skips the rest of the batch.
	if series != nil {
		b.ExecParams("COMMIT", nil, nil, nil, nil)
	} else {
		b.ExecParams("SET CONSTRAINTS ALL IMMEDIATE", nil, nil, nil, nil)
		b.ExecParams("ROLLBACK", nil, nil, nil, nil)
	}
	results := db.conn.ExecBatch(ctx, &b)
	for left := len(rows); left > 0 && results.NextResult(); left -= db.maxRows() {
		tag, _ := results.ResultReader().Close() // results.Close returns the error
		if tag.Insert() || tag.Update() || tag.Delete() || strings.HasPrefix(tag.String(), "MERGE") {
			ignored += max(min(left, db.maxRows())-int(tag.RowsAffected()), 0)
		}
	}
	err = results.Close()
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || isTransient(e.Code) {
		return ignored, err
	}
	// A missing partition is reported as a violated check too, but without a constraint.
	violatesConstraint := e.Code == pgNotNullViolation || e.Code == pgForeignKeyViolation || e.Code == pgCheckViolation && e.ConstraintName != ""
	if strings.HasPrefix(e.Code, sqlDataException) || violatesConstraint {
		err = invalid{err}
	}
	return 0, db.rollBack(ctx, err)
}

// rollBack ends the transaction, and returns cause as a rejection.
func (db *postgreSQL) rollBack(ctx context.Context, cause error) error {
	if err := db.conn.Exec(ctx, "ROLLBACK").Close(); err != nil {
		return fmt.Errorf("roll back: %w", err)
	}
	return rejection{cause}
}

// sqlDataException is the class of the SQLSTATE codes for a value that does not fit its type.
const sqlDataException = "22"

// isTransient reports whether an SQLSTATE is in a class that says little about the rows: a connection exception, a deadlock,
// a lack of resources, an unavailable lock, a timeout or shutdown, or an I/O error.
func isTransient(state string) bool {
	return len(state) == 5 && slices.Contains([]string{"08", "40", "53", "55", "57", "58", "70"}, state[:2])
}

// Error codes of the server.
const (
	pgNotNullViolation    = "23502"
	pgForeignKeyViolation = "23503"
	pgUniqueViolation     = "23505"
	pgCheckViolation      = "23514"
	pgSyntaxOrAccessClass = "42"
)

// checkAccess runs the statement with NULL for every parameter, because the server checks privileges and ON CONFLICT only then. Other
// objections to that row say nothing about real ones, and neither does a policy for row-level security, so the catalog decides.
func (db *postgreSQL) checkAccess(ctx context.Context) error {
	_, err := db.execute(ctx, testSeries, []*queuedRow{{}}, nil, nil)
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || !is[rejection](err) {
		return err
	}
	isPolicyCheck := e.Routine == "ExecWithCheckOptions"
	if strings.HasPrefix(e.Code, pgSyntaxOrAccessClass) && !isPolicyCheck {
		return err
	}
	return db.checkTable(ctx)
}

// pgKeyColumns returns a row for each column of each unique key of the table $1: the name of the key, and the name, the position, the
// default and the type category of the column. An identity column has the default nextval().
const pgKeyColumns = `SELECT k.relname, a.attname,
	(SELECT count(*) FROM pg_attribute b WHERE b.attrelid = a.attrelid AND b.attnum > 0 AND b.attnum < a.attnum AND NOT b.attisdropped),
	CASE WHEN a.attidentity <> '' THEN 'nextval()' ELSE coalesce(pg_get_expr(d.adbin, d.adrelid), t.typdefault, '') END, t.typcategory
FROM pg_index i JOIN pg_class k ON k.oid = i.indexrelid
	JOIN pg_attribute a ON a.attrelid = i.indrelid AND (a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
		OR i.indexprs IS NOT NULL AND a.attnum IN (SELECT refobjsubid FROM pg_depend WHERE objid = i.indexrelid AND refobjid = i.indrelid AND refobjsubid > 0))
	JOIN pg_type t ON t.oid = a.atttypid
	LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE i.indrelid = to_regclass($1) AND (i.indisunique OR i.indisexclusion) ORDER BY 1, 3`

func (db *postgreSQL) inspect(ctx context.Context) risk {
	in := db.parseInsert()
	if in.table == "" {
		return risk{}
	}
	var columns []keyColumn
	for _, row := range db.conn.ExecParams(ctx, pgKeyColumns, texts(in.table), nil, nil, nil).Read().Rows {
		position, _ := strconv.Atoi(string(row[2])) // it is a count
		columns = append(columns, keyColumn{key: string(row[0]), name: string(row[1]), position: position, byDefault: string(row[3]), isTime: string(row[4]) == "D"})
	}
	return in.findTimeInKey(columns)
}
