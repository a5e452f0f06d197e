//go:build integration

package sink

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func wantResult(t *testing.T, db *servertest.Server, query, want string) {
	t.Helper()
	var got string
	testkit.Must(t, db.DB.QueryRow(query).Scan(&got))
	if got != want {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// startStopped returns a sink whose rows stay queued until it is started.
func startStopped(t *testing.T, kind, url, sql string) *harness {
	h := start(t, Settings{"type": kind, "url": url, "sql": sql})
	h.steer(plugins.Stop)
	return h
}

func TestTimeOfTheTransactionCostsNoRow(t *testing.T) {
	t.Parallel()
	db := servertest.PostgreSQL(t)
	const (
		timed   = "at timestamptz, d int, n int, PRIMARY KEY (d, at)"
		nothing = " ON CONFLICT DO NOTHING"
	)
	for name, c := range map[string]struct {
		columns, sql string
		warning      string // of the test
		want         string // the rows, and their transactions
	}{
		"statement":       {timed, "INSERT INTO t VALUES (now(), 1, ${n})" + nothing, "column at", "60 60"},
		"upsert":          {timed, `INSERT INTO public.t AS x (n, "at", d) VALUES (${n}, CURRENT_TIMESTAMP, 1) ON CONFLICT (d, at) DO UPDATE SET n = excluded.n`, "column at", "60 60"},
		"constraint":      {timed, "INSERT INTO t SELECT localtimestamp, 1, ${n}::int ON CONFLICT ON CONSTRAINT t_pkey DO NOTHING", "column at", "60 60"},
		"with":            {timed, "WITH r AS (SELECT now(), 1, ${n}::int) INSERT INTO t SELECT * FROM r" + nothing, "column at", "60 60"},
		"default":         {"at timestamptz DEFAULT now(), d int, n int, UNIQUE (d, at)", "INSERT INTO t (d, n) VALUES (1, ${n})" + nothing, "column at", "60 60"},
		"no handling":     {timed, "INSERT INTO t VALUES (now(), 1, ${n})", "column at", "60 60"},
		"no collision":    {timed, "INSERT INTO t VALUES (now(), ${n}, 1)", "column at", "60 1"},
		"other column":    {"at timestamptz, d int PRIMARY KEY", "INSERT INTO t (at, d) VALUES (now(), ${n}) ON CONFLICT (d) DO UPDATE SET at = now()", "", "60 1"},
		"serial in key":   {"id serial, at timestamptz DEFAULT now(), n int, PRIMARY KEY (id, at)", "INSERT INTO t (n) VALUES (${n})" + nothing, "", "60 1"},
		"overridden time": {"at timestamptz DEFAULT now() PRIMARY KEY", "INSERT INTO t VALUES (to_timestamp(${n}))" + nothing, "", "60 1"},
		"ignored rows":    {"d int PRIMARY KEY", "INSERT INTO t VALUES (${n} % 7)" + nothing, "", "7 1"},
	} {
		t.Run(name, func(t *testing.T) {
			db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t ("+c.columns+")")
			h := startStopped(t, "postgresql", "postgres://root@"+db.Addr+"/mqtt", c.sql)
			h.putNumbers(0, 60)
			warning, err := h.set.Probe(t.Context(), "s", h.settings)
			if err != nil || (warning == "") != (c.warning == "") || !strings.Contains(warning, c.warning) {
				t.Errorf("got %q and %v, want the warning %q", warning, err, c.warning)
			}
			h.steer(plugins.Start)
			h.wantDeadLetters()
			wantResult(t, db, "SELECT count(*) || ' ' || count(DISTINCT xmin::text) FROM t", c.want)
			var stored int64
			testkit.Must(t, db.DB.QueryRow("SELECT count(*) FROM t").Scan(&stored))
			if got := h.state(); got.Sent != stored || got.Ignored != 60-stored || h.set.Get("s").Warning() != warning {
				t.Errorf("got %+v and %q, with %d rows in the table", got, h.set.Get("s").Warning(), stored)
			}
		})
	}
}

func TestMySQLInventsNothing(t *testing.T) {
	t.Parallel()
	db := servertest.MariaDB(t, "--sql-mode=PIPES_AS_CONCAT")
	open := func(t *testing.T, sql string) *harness {
		db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (n int NOT NULL)")
		return startStopped(t, "mysql", "mysql://mqtt:public@"+db.Addr+"/mqtt", sql)
	}
	const stored = "SELECT coalesce(group_concat(n ORDER BY n), '') FROM t"
	define := func(body string) { db.Exec("CREATE OR REPLACE PROCEDURE put(x text) BEGIN " + body + "; END") }
	rows := []string{`{"n":1}`, `{"n":2}`, `{"n":"bad"}`, `{"n":4}`}

	t.Run("strict mode", func(t *testing.T) {
		h := open(t, "INSERT INTO t VALUES (${n} || '')")
		h.put(`{"n":1.5}`, `{"n":"n/a"}`, `{}`, `{"n":99999999999}`, `{"n":22}`)
		h.steer(plugins.Start)
		h.wantDeadLetters("n/a", "null", "range")
		wantResult(t, db, stored, "2,22")
	})
	t.Run("INSERT IGNORE", func(t *testing.T) {
		h := open(t, "INSERT IGNORE INTO t VALUES (${n})")
		db.Exec("ALTER TABLE t ADD UNIQUE (n)")
		h.put(append(rows, rows[0])...)
		h.steer(plugins.Start)
		h.wantDeadLetters()
		wantResult(t, db, stored, "0,1,2,4")
		if got := h.state(); got.Sent != 4 || got.Ignored != 1 {
			t.Errorf("got %+v, want one ignored row", got)
		}
	})
	t.Run("procedure that is not strict", func(t *testing.T) {
		h := open(t, "CALL put(${n})")
		define("INSERT INTO t VALUES (x)")
		if warning, err := h.set.Probe(t.Context(), "s", h.settings); err != nil || !strings.Contains(warning, "procedure put was created without strict mode") {
			t.Errorf("got %q and %v", warning, err)
		}
	})

	db.Exec("SET sql_mode = 'STRICT_ALL_TABLES'")
	const insert = "INSERT INTO t VALUES (x)"
	for name, c := range map[string]struct {
		body    string
		stopped string // the rows at the stop, or "-" if there is none
		reasons []string
	}{
		"plain":            {insert, "-", []string{"bad"}},
		"rollback, signal": {"DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END; " + insert, "-", []string{"bad"}},
		"rollback":         {"DECLARE EXIT HANDLER FOR SQLEXCEPTION ROLLBACK; " + insert, "", []string{"may have stored"}},
		"commit":           {"START TRANSACTION; " + insert + "; COMMIT", "1", []string{"may have stored", "bad"}},
		"later commit":     {insert + "; IF x = 2 THEN COMMIT; END IF", "1,2", []string{"may have stored", "bad"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := open(t, "CALL put(${n})")
			define(c.body)
			h.put(rows...)
			testkit.Must(t, h.probe())
			wantResult(t, db, stored, "")
			h.steer(plugins.Start)
			if c.stopped != "-" {
				h.awaitOutage("ends the sink's transaction")
				h.wantFailedProbe("ends the sink's transaction")
				wantResult(t, db, stored, c.stopped)
				define(insert)
				h.steer(plugins.Start)
			}
			h.wantDeadLetters(c.reasons...)
			wantResult(t, db, stored, "1,2,4")
		})
	}
}

func TestTimeOfTheStatementCostsNoRowInMySQL(t *testing.T) {
	t.Parallel()
	db := servertest.MariaDB(t)
	const (
		timed  = "At datetime(6) DEFAULT now(6), d int, n int, PRIMARY KEY (d, At)"
		update = " ON DUPLICATE KEY UPDATE n = VALUES(n)"
	)
	for name, c := range map[string]struct {
		columns, sql string
		warns        bool
	}{
		"upsert":        {timed, "INSERT INTO t VALUES (now(6), 1, ${n})" + update, true},
		"ignore":        {timed, "INSERT IGNORE mqtt.`t` (n, `AT`, d) # now\nVALUES (${n}, UTC_TIMESTAMP(6), 1)", true},
		"default":       {timed, "INSERT IGNORE INTO t (d, n) VALUES (1, ${n})", true},
		"assignments":   {timed, "REPLACE t SET d = 1, n = ${n}", true},
		"no handling":   {timed, "INSERT INTO t VALUES (now(6), 1, ${n})", true},
		"other column":  {"at datetime(6), n int PRIMARY KEY", "INSERT INTO t VALUES (now(6), ${n})" + update + ", at = now(6)", false},
		"serial in key": {"id int AUTO_INCREMENT, at datetime(6) DEFAULT now(6), n int, PRIMARY KEY (id, at)", "INSERT IGNORE INTO t (id, n) VALUES (NULL, ${n})", false},
	} {
		t.Run(name, func(t *testing.T) {
			db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t ("+c.columns+")")
			h := startStopped(t, "mysql", "mysql://mqtt:public@"+db.Addr+"/mqtt", c.sql)
			h.putNumbers(0, 60)
			warning, err := h.set.Probe(t.Context(), "s", h.settings)
			if err != nil || (warning != "") != c.warns || c.warns && !strings.Contains(warning, "column at") {
				t.Errorf("got %q and %v", warning, err)
			}
			h.steer(plugins.Start)
			h.wantDeadLetters()
			wantResult(t, db, "SELECT concat(count(*), ' ', count(DISTINCT at) = 60) FROM t", map[bool]string{true: "60 1", false: "60 0"}[c.warns])
		})
	}
}

func TestValuesAndForeignKeys(t *testing.T) {
	t.Parallel()
	for kind, server := range map[string]func(*testing.T) (*servertest.Server, string){
		"postgresql": func(t *testing.T) (*servertest.Server, string) { return servertest.PostgreSQL(t), "postgres://root@" },
		"mysql":      func(t *testing.T) (*servertest.Server, string) { return servertest.MariaDB(t), "mysql://mqtt:public@" },
	} {
		t.Run(kind, func(t *testing.T) {
			db, login := server(t)
			db.Exec("CREATE TABLE devices (n int PRIMARY KEY)", "INSERT INTO devices VALUES (1)")
			open := func(t *testing.T, sql string) *harness {
				db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (n int, s text, j json, b boolean, FOREIGN KEY (n) REFERENCES devices (n))")
				return start(t, Settings{"type": kind, "url": login + db.Addr + "/mqtt", "sql": sql})
			}
			t.Run("booleans", func(t *testing.T) {
				h := open(t, "INSERT INTO t VALUES (${n} + 0, ${v}, ${v}, ${v})")
				h.put(`{"n":1,"v":true}`)
				h.wantDeadLetters()
				wantResult(t, db, "SELECT concat(s, ' ', j) FROM t WHERE b", "true true")
				h.change(Settings{"sql": "UPDATE t SET b = ${v}, s = ${v} WHERE n = ${n}"})
				h.put(`{"n":1,"v":false}`)
				h.wantDeadLetters()
				wantResult(t, db, "SELECT s FROM t WHERE NOT b", "false")
			})
			t.Run("missing value in a string", func(t *testing.T) {
				h := open(t, "INSERT INTO t (s) VALUES ('plant-${v}-${w}')")
				h.put(`{}`, `{"v":null}`, `{"v":1}`)
				h.wantDeadLetters("${w} has no value")
				wantResult(t, db, "SELECT concat(count(*), ' ', count(s)) FROM t", "2 0")
				h.change(Settings{"sql": `INSERT INTO t (s) VALUES ('{"v":${v}}')`})
				h.put(`{"v":null}`)
				h.awaitEmpty()
				wantResult(t, db, "SELECT coalesce(max(s), '') FROM t", `{"v":null}`)
			})
			t.Run("lone surrogate", func(t *testing.T) {
				h := open(t, "INSERT INTO t (s) VALUES (${v})")
				h.put(`{"v":"a\ud83d"}`, `{"v":["a\ud83d"]}`)
				h.wantDeadLetters("not UTF-8")
				wantResult(t, db, "SELECT s FROM t", `["a\ud83d"]`)
			})
			t.Run("foreign key", func(t *testing.T) {
				h := open(t, "INSERT INTO t (n) VALUES (${n})")
				h.put(`{"n":2}`, `{"n":2}`) // no later row has to prove that the table works
				h.wantDeadLetters("foreign key", "foreign key")
				db.Exec("INSERT INTO devices VALUES (2)")
				h.retryDeadLetters()
				h.wantDeadLetters()
				wantResult(t, db, "SELECT count(*) FROM t", "2")
			})
		})
	}
}

func TestColumnsOfMySQL(t *testing.T) {
	t.Parallel()
	for name, server := range map[string]func(testing.TB, ...string) *servertest.Server{"MySQL": servertest.MySQL, "MariaDB": servertest.MariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := server(t)
			open := func(t *testing.T, column, sql string) *harness {
				db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (v "+column+")")
				return start(t, Settings{"type": "mysql", "url": "mysql://mqtt:public@" + db.Addr + "/mqtt", "sql": sql})
			}
			check := func(t *testing.T, sql, column, value, want string) { // an empty want stands for a dead letter
				h, row := open(t, column, sql), rowOf(t, `{"v":`+value+"}")
				row.JSON = JSONColumns(nil)
				if testkit.Must(t, h.putRow(row)); want == "" {
					h.wantDeadLetters("")
				} else {
					h.wantDeadLetters()
				}
				wantResult(t, db, "SELECT coalesce(max(concat(v)), '') FROM t", want)
			}
			for _, c := range []struct{ column, value, want string }{
				{"enum('0','1')", "1", "1"},
				{"enum('false','true')", "true", "true"},
				{"enum('OFF','ON')", "true", ""},
				{"enum('OFF','ON')", "1", ""},
				{"enum('OFF','ON')", `"2"`, ""},
				{"set('a','b')", "3", ""},
				{"set('a','b')", `"a,b"`, "a,b"},
				{"json", "21.5", "21.5"},
				{"char(1)", "true", "1"},
				{"char(4)", "3.14159", ""},
				{"text CHARACTER SET utf8mb3", `"😀"`, ""},
			} {
				t.Run(c.value+" in "+c.column, func(t *testing.T) { check(t, "INSERT INTO t VALUES (${v})", c.column, c.value, c.want) })
			}
			for _, sql := range []string{
				"INSERT INTO t (v) SELECT ${v} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM t WHERE v = ${v})",
				"INSERT INTO t SELECT * FROM (SELECT ${v} AS v) AS new",
			} {
				for _, c := range []struct{ column, value, want string }{
					{"enum('5','2','x')", "3", ""}, {"enum('2','5')", "2", "2"}, {"json", "true", "true"}, {"json", `"123"`, `"123"`},
				} {
					t.Run(c.value+" in "+c.column+" with "+sql, func(t *testing.T) { check(t, sql, c.column, c.value, c.want) })
				}
			}
			t.Run("collation of the server", func(t *testing.T) {
				h := open(t, "text", "UPDATE t SET v = 'found' WHERE v = CAST(${v} AS CHAR)")
				db.Exec("INSERT INTO t VALUES ('a')")
				h.put(`{"v":"a"}`)
				h.wantDeadLetters()
				wantResult(t, db, "SELECT v FROM t", "found")
			})
		})
	}
}
