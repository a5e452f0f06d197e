package sink

import (
	"slices"
	"strings"
	"testing"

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

func FuzzParseInsert(f *testing.F) {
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
			if got := s.findParameterColumns(in, mysqlTable{columns: []string{"a", "b"}}); len(got) > len(s.parameters) {
				t.Errorf("got %v for %d parameters", got, len(s.parameters))
			}
		}
	})
}
