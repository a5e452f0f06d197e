package sink

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

func compileMySQL(s *settings) (target, error) {
	if s.url.RawQuery != "" {
		return nil, errors.New("the url of a MySQL sink takes no options; for TLS, set ssl = on")
	}
	return compileSQL(s, placeholder.MySQL, openMySQL)
}

// mySQL is a database.
type mySQL struct {
	*sqlTarget
	pool      *sql.DB
	tx        *sql.Tx             // between begin and the end of execute
	positions map[string]string   // of the transaction, by series
	columns   map[int]mysqlColumn // of the parameters that are the whole value of one, as of the latest inspection
}

// Error numbers of the server.
const (
	mysqlDuplicateEntry     = 1062
	mysqlNoSuchTable        = 1146
	mysqlIncompleteRollback = 1196
	mysqlLockWaitTimeout    = 1205
	mysqlUserLimitReached   = 1226
	mysqlNoSuchSavepoint    = 1305
	mysqlQueryTimeout       = 3024
)

// mysqlInvalidValue has the errors about a value whose SQLSTATE is not a data exception: NULL in a column that forbids it,
// truncated data, an incorrect value, text that a character set lacks, a violated check in MySQL and in MariaDB, and the four forms of a
// violated foreign key.
var mysqlInvalidValue = []uint16{1048, 1265, 1366, 3988, 3819, 4025, 1216, 1217, 1451, 1452}

func openMySQL(ctx context.Context, t *sqlTarget) (_ database, err error) {
	s, c := t.settings, mysql.NewConfig()
	c.Net, c.Addr = "tcp", net.JoinHostPort(s.url.Hostname(), cmp.Or(s.url.Port(), "3306"))
	c.User, c.Passwd, c.DBName = s.username, s.password, strings.TrimPrefix(s.url.Path, "/")
	c.Logger = &mysql.NopLogger{} // failures come back as errors
	c.MaxAllowedPacket = 0        // asks the server, so that a large row fails without costing the connection
	// COMMIT and ROLLBACK take no context.
	c.ReadTimeout, c.WriteTimeout = s.timeout, s.timeout
	// The server then releases the lock of a lost node.
	c.Params = map[string]string{"wait_timeout": fmt.Sprint(int((s.timeout + time.Minute).Seconds()))}
	// Otherwise the server replaces a value that does not fit its column, and reports success.
	c.Params["sql_mode"] = "CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES')"
	// These let confirmCall use one round trip. They do not apply to the user's statement, which is always prepared.
	c.MultiStatements, c.InterpolateParams = t.mayEndTransaction(), t.mayEndTransaction()
	if c.TLS, err = s.tls(); err != nil {
		return nil, err
	} else if c.TLS != nil {
		c.TLS.ServerName = cmp.Or(c.TLS.ServerName, s.url.Hostname())
	}
	if err := c.Apply(mysql.Charset("utf8mb4", "")); err != nil { // with the server's own collation
		return nil, err
	}
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, err
	}
	db := &mySQL{sqlTarget: t, pool: sql.OpenDB(connector)}
	db.pool.SetConnMaxIdleTime(time.Minute / 2)
	if err := db.check(ctx); err != nil {
		db.close()
		return nil, err
	}
	return db, nil
}

// check has the server check the statement and the privileges for it, and refuses tables that cannot roll back.
func (db *mySQL) check(ctx context.Context) error {
	if err := db.pool.PingContext(ctx); err != nil {
		return err
	}
	prepared, err := db.pool.PrepareContext(ctx, db.text(1))
	if err != nil {
		return fmt.Errorf("check sql: %w", err)
	}
	_ = prepared.Close() // it has served its purpose
	tables := [][]string{strings.Split(db.table, ".")}
	if name := db.targetName(); len(name) > 0 && !db.mayEndTransaction() {
		tables = append(tables, name)
	}
	for _, name := range tables {
		schema, table, engine := strings.Join(name[:len(name)-1], ""), name[len(name)-1], ""
		err := db.pool.QueryRowContext(ctx, "SELECT t.engine FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine "+
			"WHERE t.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND t.table_name = ? AND e.transactions = 'NO'", schema, table).Scan(&engine)
		switch {
		case err == nil:
			return fmt.Errorf("the table %s uses the engine %s, which cannot roll back, so rows could be written twice: run ALTER TABLE %[1]s ENGINE=InnoDB", table, engine)
		case !errors.Is(err, sql.ErrNoRows):
			return fmt.Errorf("look up the engine of the table %s: %w", table, err)
		}
	}
	return nil
}

func (db *mySQL) close() {
	if db.tx != nil {
		_ = db.tx.Rollback() // the server rolls back in any case
	}
	_ = db.pool.Close()
}

func (db *mySQL) hasPositions(ctx context.Context) (bool, error) {
	_, err := db.pool.ExecContext(ctx, "SELECT 1 FROM "+db.table+" LIMIT 0")
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && e.Number == mysqlNoSuchTable {
		return false, nil
	}
	return err == nil, err
}

func (db *mySQL) createPositions(ctx context.Context) error {
	_, err := db.pool.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+db.table+" (sink varchar(128), series varchar(32), written text NOT NULL, "+
		"updated_at timestamp DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, PRIMARY KEY (sink, series)) ENGINE=InnoDB CHARACTER SET ascii")
	return err
}

func (db *mySQL) begin(ctx context.Context, sink string, series []string) (_ []string, err error) {
	if db.tx, err = db.pool.BeginTx(ctx, nil); err != nil {
		return nil, err
	}
	positions := make([]string, len(series))
	db.positions = map[string]string{}
	for i, name := range series {
		_, err := db.tx.ExecContext(ctx, "INSERT INTO "+db.table+" (sink, series, written) VALUES (?, ?, '') ON DUPLICATE KEY UPDATE written = written", sink, name)
		if err == nil {
			err = db.tx.QueryRowContext(ctx, "SELECT written FROM "+db.table+" WHERE sink = ? AND series = ? FOR UPDATE", sink, name).Scan(&positions[i])
		}
		if err != nil {
			return nil, err
		}
		db.positions[name] = positions[i]
	}
	return positions, nil
}

// checkAccess has nothing to do, because the server checks the privileges when it prepares the statement.
func (db *mySQL) checkAccess(context.Context) error { return nil }

var errIncompleteRollback = errors.New("the statement changes a table that cannot roll back, so rows could be written twice: " +
	"convert the tables of its triggers, views and procedures to InnoDB, and start the sink again")

var (
	errTransactionEnded = errors.New("the procedure ends the sink's transaction, so rows could be lost or written twice: " +
		"remove COMMIT, ROLLBACK and START TRANSACTION from it, and start the sink again")
	errMayBeStored = errors.New("the procedure ended the transaction while it ran for this row, and may have stored it: check the table before you retry")
)

// savepoint disappears when the transaction ends.
const savepoint = "SAVEPOINT lacewing_call"

// confirmCall checks that the procedure has not ended the transaction while it ran for r. With advance, it then adds r to the position,
// so that a commit during a later call cannot store r without it.
func (db *mySQL) confirmCall(ctx context.Context, sink string, r *queuedRow, advance bool) error {
	text, args := "RELEASE "+savepoint+"; "+savepoint, []any(nil)
	if advance {
		p, err := parsePosition(db.positions[r.series])
		if err != nil {
			return err
		}
		p.add(r.number)
		db.positions[r.series] = p.String()
		text, args = text+"; "+db.positionUpdate(), []any{db.positions[r.series], sink, r.series}
	}
	_, err := db.tx.ExecContext(ctx, text, args...)
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && e.Number == mysqlNoSuchSavepoint {
		r.fault = errMayBeStored
		return outage{errTransactionEnded}
	}
	return err
}

func (db *mySQL) positionUpdate() string {
	return "UPDATE " + db.table + " SET written = ? WHERE sink = ? AND series = ?"
}

// rollBack ends the transaction, and returns cause unless the rollback fails or is incomplete.
func (db *mySQL) rollBack(ctx context.Context, cause error) error {
	defer func() { _ = db.tx.Rollback() }() // only releases the connection
	if _, err := db.tx.ExecContext(ctx, "ROLLBACK"); err != nil {
		return fmt.Errorf("roll back: %w", err)
	}
	warnings, err := db.tx.QueryContext(ctx, "SHOW WARNINGS")
	if err != nil {
		return fmt.Errorf("roll back: %w", err)
	}
	defer warnings.Close()
	for warnings.Next() {
		var level, message string
		var code int
		if warnings.Scan(&level, &code, &message) == nil && code == mysqlIncompleteRollback {
			return outage{errIncompleteRollback}
		}
	}
	return cause
}

func (db *mySQL) execute(ctx context.Context, sink string, rows []*queuedRow, series, positions []string) (ignored int, err error) {
	// The server checks the other strings against the character set of their column.
	if err := cmp.Or(db.checkRows(rows, func(i int) bool { return db.columns[i].needsText() }), db.checkMembers(rows)); err != nil {
		return 0, db.rollBack(ctx, rejection{err})
	}
	ignored, err = db.insert(ctx, sink, rows, series != nil)
	return ignored, db.finish(ctx, err, sink, series, positions)
}

// finish ends the transaction of execute, in which the statement has had the result err.
func (db *mySQL) finish(ctx context.Context, err error, sink string, series, positions []string) error {
	e, answered := errors.AsType[*mysql.MySQLError](err)
	switch {
	case errors.Is(err, mysql.ErrPktTooLarge), errors.Is(err, errValueTooLarge),
		answered && (string(e.SQLState[:2]) == sqlDataException || slices.Contains(mysqlInvalidValue, e.Number)):
		return db.rollBack(ctx, rejection{invalid{err}})
	case answered && (isTransient(string(e.SQLState[:])) || e.Number == mysqlLockWaitTimeout || e.Number == mysqlQueryTimeout || e.Number == mysqlUserLimitReached):
		return db.rollBack(ctx, err)
	case answered:
		return db.rollBack(ctx, rejection{err})
	case err != nil:
		return err
	case series == nil:
		return db.rollBack(ctx, nil)
	}
	for i, name := range series {
		if _, err := db.tx.ExecContext(ctx, db.positionUpdate(), positions[i], sink, name); err != nil {
			return err
		}
	}
	return db.tx.Commit()
}

var errValueTooLarge = errors.New("a value is larger than the server's max_allowed_packet")

// largeValue is the size from which a value is compared with max_allowed_packet. The server may close the connection
// over a larger one.
const largeValue = 64 << 10

// insert runs the statement for the rows. commits says whether the transaction is meant to be committed.
func (db *mySQL) insert(ctx context.Context, sink string, rows []*queuedRow, commits bool) (ignored int, err error) {
	if db.mayEndTransaction() {
		if _, err := db.tx.ExecContext(ctx, savepoint); err != nil {
			return 0, err
		}
	}
	// An update that changes nothing counts as no row too, although its values are stored.
	mayIgnore := slices.Contains(db.words, "ignore") && !slices.Contains(db.words, "update")
	var prepared *sql.Stmt // closed with the transaction
	var args []any
	size, limit := 0, 0
	for chunk := range slices.Chunk(rows, db.maxRows()) {
		if len(chunk) != size {
			size = len(chunk)
			if prepared, err = db.tx.PrepareContext(ctx, db.text(size)); err != nil {
				return 0, err
			}
		}
		args = args[:0]
		largest := 0
		for _, r := range chunk {
			for i, t := range db.parameters {
				v := db.columns[i].argument(t, r)
				text, _ := v.(string)
				args, largest = append(args, v), max(largest, len(text))
			}
		}
		if largest > largeValue && limit == 0 {
			if err := db.tx.QueryRowContext(ctx, "SELECT @@max_allowed_packet").Scan(&limit); err != nil {
				return 0, err
			}
		}
		if largest > max(limit, largeValue) {
			return 0, errValueTooLarge
		}
		result, err := prepared.ExecContext(ctx, args...)
		if err == nil && db.mayEndTransaction() {
			err = db.confirmCall(ctx, sink, chunk[0], commits)
		}
		if err != nil {
			return 0, err
		}
		if stored, err := result.RowsAffected(); err == nil && mayIgnore {
			ignored += max(size-int(stored), 0)
		}
	}
	return ignored, nil
}
