//go:build integration

package sink

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBinaryPayloadForJSONBIsADeadLetter(t *testing.T) {
	t.Parallel()
	db := servertest.PostgreSQL(t)
	h := start(t, Settings{"type": "postgresql", "url": "postgres://root@" + db.Addr + "/mqtt", "sql": "INSERT INTO t VALUES (${n}, ${payload})"})
	h.put(`{"n":1,"payload":"{}"}`)
	testkit.Must(t, h.putRow(binaryRow(t, 2)))
	h.put(`{"n":3,"payload":"{}"}`)
	db.Exec("CREATE TABLE t (n int, p jsonb)")
	h.wantDeadLetters("bytea")

	db.Exec("ALTER TABLE t ALTER p TYPE bytea USING p::text::bytea")
	h.retryDeadLetters()
	h.wantDeadLetters()
	var got string
	testkit.Must(t, db.DB.QueryRow("SELECT string_agg(n || '=' || encode(p, 'hex'), ' ' ORDER BY n) FROM t").Scan(&got))
	if want := "1=7b7d 2=a1626f6bf5 3=7b7d"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
