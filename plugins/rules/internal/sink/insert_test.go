package sink

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

var offlineWarnings = map[string]string{
	"INSERT INTO t VALUES (NOW(), ${v})":                                                            "stores now()",
	"insert into t (at, d) values (current_timestamp, ${d}) on conflict (d, at) do nothing":         "stores now()",
	"INSERT INTO t (d, v) VALUES (${d}, ${v}) ON CONFLICT DO NOTHING":                               "has the default now()",
	"INSERT INTO t (d, at) VALUES (${d}, now()) ON CONFLICT (d) DO UPDATE SET at = now()":           "",
	"INSERT INTO t (at, written) VALUES (to_timestamp(${timestamp} / 1000.0), now()) -- with now()": "",
	"UPDATE t SET seen = now() WHERE d = ${d}":                                                      "",
}

func TestOfflineWarning(t *testing.T) {
	for sql, want := range offlineWarnings {
		got := OfflineWarning(Settings{"type": "postgresql", "url": "postgres://db/iot", "sql": sql})
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", sql, got, want)
		}
	}
}

// parameterColumns has the column of each parameter, or a dash, for a table with the columns a and b.
var parameterColumns = map[string]string{
	"INSERT INTO t VALUES (${x} + 1, ${x}), (${x}, COALESCE(${x}, 1))":                                      "-ba-",
	"INSERT INTO t (b, a) VALUES (${x}, ${x}) AS new (c, d) ON DUPLICATE KEY UPDATE b = ${x}":               "bab",
	"REPLACE t SET b = ${x}, a = -${x}":                                                                     "b-",
	"INSERT INTO t (b, a) SELECT ${x}, ${x} FROM DUAL WHERE NOT EXISTS (SELECT ${x} FROM t WHERE b = ${x})": "ba-b",
	"INSERT INTO t SELECT DISTINCT ${x} AS p, ${x} q FROM u UNION ALL SELECT 1, ${x} LIMIT 1":               "abb",
	"INSERT INTO t SELECT * FROM (SELECT ${x} AS b, ${x} AS a) AS new WHERE ${x}":                           "ab-",
	"INSERT INTO t WITH w AS (SELECT ${x} AS v) SELECT v, ${x} FROM w":                                      "-b",
	"INSERT INTO t SELECT u.*, ${x} FROM u":                                                                 "-",
	"INSERT INTO t SELECT q, p FROM (SELECT ${x} p, ${x} q) AS new":                                         "--",
}

func TestColumnsOfParameters(t *testing.T) {
	table := mysqlTable{columns: []string{"a", "b"}, types: map[string]mysqlColumn{"a": {definition: "a"}, "b": {definition: "b"}}}
	for sql, want := range parameterColumns {
		s, err := parseStatement(sql, placeholder.MySQL)
		testkit.Must(t, err)
		got, found := "", s.findParameterColumns(table)
		for i := range s.parameters {
			got += cmp.Or(found[i].definition, "-")
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", sql, got, want)
		}
	}
}

func FuzzParseInsert(f *testing.F) {
	for sql := range parameterColumns {
		f.Add(sql)
	}
	for sql := range offlineWarnings {
		f.Add(sql)
	}
	f.Add(`WITH x AS (INSERT INTO "a""b" AS t (v) SELECT [1 ON CONFLICT ON CONSTRAINT`)
	f.Add("INSERT INTO t ( VALUES (]")
	f.Add("REPLACE `t` PARTITION (p) SET a = ${a}, b ON DUPLICATE KEY")
	f.Fuzz(func(t *testing.T, sql string) {
		for _, dialect := range []placeholder.Dialect{placeholder.PostgreSQL, placeholder.MySQL} {
			s, err := parseStatement(sql, dialect)
			if err != nil {
				continue
			}
			in := s.parseInsert()
			if in.warning() != "" && !slices.Contains(s.words, "insert") && s.words[0] != "replace" {
				t.Errorf("got %+v for a statement that inserts nothing", in)
			}
			if got := s.findParameterColumns(mysqlTable{columns: []string{"a", "b"}}); len(got) > len(s.parameters) {
				t.Errorf("got %v for %d parameters", got, len(s.parameters))
			}
		}
	})
}
