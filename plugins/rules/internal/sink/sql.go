package sink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// A database is a connection to PostgreSQL or MySQL. One goroutine uses it.
type database interface {
	// hasPositions reports whether the position table exists, and createPositions creates it.
	hasPositions(ctx context.Context) (bool, error)
	createPositions(ctx context.Context) error
	// begin starts a transaction, and returns the positions of the series, which it locks in the given order.
	begin(ctx context.Context, sink string, series []string) ([]string, error)
	// execute runs the statement for the rows, and then stores the positions and commits. If series is nil, it rolls back
	// instead. After a rejection, the transaction has been rolled back. ignored counts the rows that have changed nothing.
	execute(ctx context.Context, sink string, rows []*queuedRow, series, positions []string) (ignored int, err error)
	// inspect reads from the catalog what endangers the rows of the statement. It is called outside a transaction. An error proves
	// nothing, because a compatible server may have another catalog, so it finds no risk then.
	inspect(ctx context.Context) risk
	// checkAccess is called in place of execute. It fails if the user may not run the statement, whatever the row.
	checkAccess(ctx context.Context) error
	close()
}

// risk is what a database's catalog says against a statement.
type risk struct {
	warning string
	// timeInKey means that the time of the transaction or statement is part of a unique key. conflicts means that the statement handles the
	// conflicts on that key, so the rows of one transaction would replace or displace each other without an error.
	timeInKey, conflicts bool
}

// sqlTarget is the target for PostgreSQL and MySQL.
type sqlTarget struct {
	*statement
	settings *settings
	table    string                // the position table; safe to paste into SQL
	log      *slog.Logger          // discards until the sink is started
	risk     *atomic.Pointer[risk] // the result of the latest inspection; nil before the first
	// open connects, and has the server check the statement.
	open func(context.Context, *sqlTarget) (database, error)
}

var tableName = lazyregexp.New(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$`)

func compileSQL(s *settings, d placeholder.Dialect, open func(context.Context, *sqlTarget) (database, error)) (target, error) {
	t := &sqlTarget{settings: s, table: s.config.String(prefix + "position_table"), open: open, log: slog.New(slog.DiscardHandler), risk: new(atomic.Pointer[risk])}
	if !tableName().MatchString(t.table) {
		return nil, errors.New("position_table must be a name of letters, digits and underscores, optionally after a schema and a dot")
	}
	var err error
	t.statement, err = parseStatement(s.raw["sql"], d)
	return t, err
}

// connect opens the database, and creates the position table if necessary.
func (t *sqlTarget) connect(ctx context.Context) (database, error) {
	db, err := t.open(ctx, t)
	if err != nil {
		return nil, err
	}
	exists, err := db.hasPositions(ctx) // a user who may not create tables gets an error even with IF NOT EXISTS
	if err == nil && !exists {
		if err = db.createPositions(ctx); err != nil {
			// PostgreSQL fails the second of two sinks that create the table at once, in spite of IF NOT EXISTS.
			if exists, _ = db.hasPositions(ctx); exists {
				err = nil
			}
		}
	}
	if err != nil {
		db.close()
		return nil, fmt.Errorf("create the position table %s (allow that, or create it as the manual shows): %w", t.table, err)
	}
	t.inspect(ctx, db)
	return db, nil
}

// inspect updates t.risk, and logs a new warning.
func (t *sqlTarget) inspect(ctx context.Context, db database) {
	found := db.inspect(ctx)
	if before := t.risk.Swap(&found); found.warning != "" && (before == nil || *before != found) {
		t.log.Warn("sink statement may not store what the device sent", "reason", found.warning)
	}
}

// warning returns what the catalog says against the statement, or else what its text does, or "".
func (t *sqlTarget) warning() string {
	in := t.parseInsert()
	hidesKey := in.isMySQL && in.handlesConflicts // only the catalog knows whether the upsert merely stamps another column
	if r := t.risk.Load(); r != nil && (r.warning != "" || hidesKey) {
		return r.warning
	}
	return in.warning()
}

// testSeries is the name of the sink and of the series whose position a test locks. It is never committed.
const testSeries = "(test)"

// probe runs the statement in transactions that it rolls back: with the queued rows if there are any, and without a row. It never
// calls a procedure that could commit.
func (t *sqlTarget) probe(ctx context.Context, _ plugins.Env, queued []*queuedRow) error {
	db, err := t.connect(ctx)
	if err != nil {
		return err
	}
	defer db.close()
	begin := func() error {
		if _, err := db.begin(ctx, testSeries, []string{testSeries}); err != nil {
			return fmt.Errorf("lock a position in %s: %w", t.table, err)
		}
		return nil
	}
	if t.mayEndTransaction() {
		queued = nil
	}
	var rejected error
	for i := range queued {
		if err := begin(); err != nil {
			return err
		}
		if _, rejected = db.execute(ctx, testSeries, queued[i:i+1], nil, nil); !is[rejection](rejected) {
			return rejected
		}
	}
	// A duplicate may just have been written by the running sink.
	if rejected != nil && !isDuplicate(rejected) {
		return fmt.Errorf("the server rejects every queued row that was tried (%d): %w", len(queued), rejected)
	}
	if err := begin(); err != nil {
		return err
	}
	return db.checkAccess(ctx)
}

// isDuplicate reports whether an error is the violation of a unique key.
func isDuplicate(err error) bool {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number == mysqlDuplicateEntry
	}
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == pgUniqueViolation
}

func (t *sqlTarget) start(k *Sink) (consumer, error) {
	running := *t
	running.log = k.env.Logger.With("sink", k.name)
	w := &sqlWriter{sqlTarget: &running, sink: k, skipped: map[string]position{}}
	return startBatcher(k, t.settings, func(ctx context.Context) (_ writer, err error) {
		if w.unsafe != nil {
			return nil, w.unsafe
		}
		w.db, err = running.connect(ctx)
		w.inspectedAt = time.Now()
		return w, err
	}), nil
}

// sqlWriter writes each row exactly once. It outlives its connections.
type sqlWriter struct {
	*sqlTarget
	sink    *Sink
	db      database
	skipped map[string]position // by series, the numbers of dead letters that the positions do not have yet
	skips   int                 // dead letters since the last commit
	unsafe  error               // why another attempt would write rows twice; it lasts until the sink is started again

	inspectedAt time.Time
	collided    bool // rows of one transaction have violated a unique key that has its time
}

// inspectInterval is how long a change of the table's keys and defaults may go unnoticed.
const inspectInterval = 10 * time.Second

// errSharedTime asks for smaller batches.
var errSharedTime = errors.New("the rows of one transaction would get the same key")

// writesSingly implements singleWriter. A statement that does not handle conflicts loses no row in a batch, so it stays batched until
// a batch fails.
func (w *sqlWriter) writesSingly() bool {
	r := w.risk.Load()
	return r.timeInKey && (r.conflicts || w.collided)
}

// skip adds a dead letter to the next position, where it would otherwise leave a gap. Beyond maxSpans, it does leave one.
func (w *sqlWriter) skip(r *queuedRow) {
	if deadletter.IsRetryID(r.series) { // the row keeps this ID for its next retry
		return
	}
	w.skips++
	if p := w.skipped[r.series]; len(p) < maxSpans && (len(w.skipped) < maxSpans || p != nil) {
		p.add(r.number)
		w.skipped[r.series] = p
	}
}

func (w *sqlWriter) write(ctx context.Context, rows []*queuedRow) error {
	if w.skips < 2 {
		return w.transact(ctx, rows, w.skipped, true)
	}
	// Recording dead letters waits for the disk. In a run of bad rows that would happen for each row, so it follows the next good one.
	if err := w.transact(ctx, rows, nil, true); err != nil {
		return err
	}
	if err := w.transact(ctx, nil, w.skipped, true); err != nil {
		return outage{fmt.Errorf("record dead letters in %s: %v", w.table, err)} // %v, because the rows are not at fault
	}
	return nil
}

func (w *sqlWriter) rehearse(ctx context.Context, rows []*queuedRow) error {
	return w.transact(ctx, rows, nil, false)
}

// transact runs the statement for the rows that the positions do not have, and commits or rolls back. It adds skipped, which is
// w.skipped or nil, to the positions.
func (w *sqlWriter) transact(ctx context.Context, rows []*queuedRow, skipped map[string]position, commit bool) error {
	ctx, cancel := context.WithTimeout(ctx, w.settings.timeout)
	defer cancel()
	if time.Since(w.inspectedAt) > inspectInterval {
		w.inspect(ctx, w.db)
		w.inspectedAt = time.Now()
	}
	if len(rows) > 1 && w.writesSingly() {
		return rejection{errSharedTime}
	}
	positions := map[string]*position{}
	for _, r := range rows {
		if positions[r.series] == nil {
			positions[r.series] = new(position)
		}
	}
	if len(skipped) > 0 { // if a crash undid a dead letter that the position has, its row would be lost
		if err := w.sink.queue.Sync(ctx); err != nil {
			return outage{err}
		}
		for series := range skipped {
			positions[series] = new(position)
		}
	}
	series := slices.Sorted(maps.Keys(positions)) // two nodes lock in the same order
	texts, err := w.db.begin(ctx, w.sink.name, series)
	if err != nil {
		return outage{fmt.Errorf("lock the position in %s: %w", w.table, err)}
	}
	for i, name := range series {
		if *positions[name], err = parsePosition(texts[i]); err != nil {
			return outage{err}
		}
		positions[name].addAll(skipped[name])
	}
	fresh := slices.DeleteFunc(slices.Clone(rows), func(r *queuedRow) bool {
		return w.skipped[r.series].has(r.number) || !positions[r.series].add(r.number)
	})
	for i, name := range series {
		texts[i] = positions[name].String()
	}
	if !commit {
		series = nil
	}
	ignored, err := w.db.execute(ctx, w.sink.name, fresh, series, texts)
	switch {
	case errors.Is(err, errIncompleteRollback), errors.Is(err, errTransactionEnded):
		w.unsafe = err
	case isDuplicate(err) && len(fresh) > 1:
		w.collided = w.risk.Load().timeInKey
	case isDuplicate(err) && !w.risk.Load().timeInKey: // with the time in its key, the row can succeed a moment later
		return rejection{invalid{err}}
	case err == nil && commit:
		clear(skipped)
		w.skips = 0
		w.sink.ignored.pending.Add(int64(ignored))
	}
	return err
}

func (w *sqlWriter) close() { w.db.close() }

func (w *sqlWriter) ping(ctx context.Context) error {
	_, err := w.db.hasPositions(ctx)
	return err
}
