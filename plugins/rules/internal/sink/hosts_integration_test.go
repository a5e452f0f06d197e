//go:build integration

package sink

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestKafkaPassesOverASilentBroker(t *testing.T) {
	t.Parallel()
	_, url := startKafka(t)
	h := start(t, Settings{"type": "kafka", "url": strings.Replace(url, "://", "://"+servertest.Silent(t)+",", 1), "topic": "rows", "timeout": "3s"})
	h.put(`{"n":1}`)
	h.awaitEmpty()
	testkit.Retry(t, h.probe)
}

func TestPostgreSQLHostsAndTypes(t *testing.T) {
	t.Parallel()
	db := servertest.PostgreSQL(t)
	sink := func(t *testing.T, url, sql string) *harness {
		return start(t, Settings{"type": "postgresql", "url": "postgres://root@" + url, "sql": sql, "timeout": "4s"})
	}
	t.Run("silent host", func(t *testing.T) {
		silent := servertest.Silent(t)
		h := sink(t, silent+","+db.Addr+"/mqtt?target_session_attrs=read-write", "SELECT ${n}")
		h.put(`{"n":1}`)
		h.awaitEmpty()
		h.settings["url"] = "postgres://root@" + silent + "," + db.Addr + "/nosuch"
		testkit.Retry(t, func() error {
			err := h.probe()
			if err == nil {
				t.Fatal("a missing database passes the test")
			}
			if text := err.Error(); strings.Count(text, silent+" (") != 1 || !strings.Contains(text, "does not exist") || strings.Contains(text, "TLS") {
				return err
			}
			return nil
		})
	})
	t.Run("options of libpq", func(t *testing.T) {
		db.Exec("CREATE TABLE names (n int, name text)")
		h := sink(t, strings.Replace(db.Addr, "127.0.0.1", "localhost", 1)+"/mqtt?hostaddr=127.0.0.1&keepalives=1&keepalives_idle=30&keepalives_interval=5"+
			"&keepalives_count=3&gssencmode=disable&sslcompression=0&ssl_min_protocol_version=TLSv1.3&fallback_application_name=plant",
			"INSERT INTO names VALUES (${n}, current_setting('application_name'))")
		h.put(`{"n":1}`)
		testkit.Retry(t, func() error { return db.DB.QueryRow("SELECT n FROM names WHERE name = 'plant'").Scan(new(int)) })
	})
	t.Run("types", func(t *testing.T) {
		db.Exec("CREATE TYPE mood AS ENUM ('ok', 'bad')", "CREATE DOMAIN ints AS int[]", "CREATE DOMAIN blob AS bytea", "CREATE DOMAIN doc AS jsonb", "CREATE DOMAIN doc2 AS doc")
		for _, c := range []struct{ typ, value, want string }{
			{"mood[]", `["ok","bad",null]`, `{ok,bad,NULL}`},
			{"date[]", `["2026-01-02"]`, `{2026-01-02}`},
			{"inet[]", `["10.0.0.1"]`, `{10.0.0.1}`},
			{"char(2)[]", `["de","fr"]`, `{de,fr}`},
			{"box[]", `["(1,1),(0,0)","(2,2),(0,0)"]`, `{(1,1),(0,0);(2,2),(0,0)}`},
			{"int[]", `[[1,2],[3,4]]`, `{{1,2},{3,4}}`},
			{"ints", `[1,2]`, `{1,2}`},
			{"ints[]", `[[1,2],[3]]`, `{"{1,2}","{3}"}`},
			{"jsonb[]", `["a",[1,2],{"b":1}]`, `{"\"a\"","[1, 2]","{\"b\": 1}"}`},
			{"bytea[]", `["\\x41"]`, `{"\\x5c783431"}`},
			{"blob", `"\\x41"`, `\x5c783431`},
			{"doc2", `"open"`, `"open"`},
		} {
			db.Exec("DROP TABLE IF EXISTS typed", "CREATE TABLE typed (v "+c.typ+")")
			h := sink(t, db.Addr+"/mqtt", "INSERT INTO typed VALUES (${v})")
			h.put(`{"v":` + c.value + `}`)
			h.awaitEmpty()
			var got string
			if err := db.DB.QueryRow("SELECT v::text FROM typed").Scan(&got); err != nil || got != c.want {
				t.Errorf("%s into %s: got %s (%v), want %s", c.value, c.typ, got, err, c.want)
			}
		}
	})
}
