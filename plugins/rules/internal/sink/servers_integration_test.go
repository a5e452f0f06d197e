//go:build integration

package sink

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

func TestPostgreSQL(t *testing.T) {
	t.Parallel()
	db := servertest.PostgreSQL(t)
	testDatabase(t, db, "postgresql", "postgres://root@%s/mqtt", "", "bytea")
	t.Run("failed login", func(t *testing.T) {
		h := start(t, Settings{"type": "postgresql", "url": "postgres://nosuch@" + db.Addr + "/mqtt", "sql": "SELECT ${n}"})
		if err := h.probe(); err == nil || !strings.HasPrefix(err.Error(), "log in: ") {
			t.Errorf("got %v, want only the failure of the login", err)
		}
	})
}

func TestMariaDB(t *testing.T) {
	t.Parallel()
	db := servertest.MariaDB(t, "--max-allowed-packet=1M", "--innodb-flush-log-at-trx-commit=1")
	testDatabase(t, db, "mysql", "mysql://mqtt:public@%s/mqtt", "mqtt.", "longblob")
}

func testDatabase(t *testing.T, db *servertest.Server, kind, address, schema, binary string) {
	want := func(t *testing.T, query, want string) {
		t.Helper()
		var got string
		testkit.Retry(t, func() error { return db.DB.QueryRow(query).Scan(&got) })
		if got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	open := func(t *testing.T, address, sql string) *harness {
		return start(t, Settings{"type": kind, "url": address, "sql": sql, "batch_size": "120"})
	}
	direct := fmt.Sprintf(address, db.Addr)

	t.Run("values and dead letters", func(t *testing.T) {
		h := open(t, direct, "INSERT INTO vals (n, s, f, b, raw) VALUES (${n}, '${s}', ${f}, ${b}, ${raw})")
		h.put(`{"n":1,"s":"'); drop table vals; -- \\ 😀","f":0.12345678901234,"b":true}`, `{"n":2.0,"s":{"a":[1]}}`)
		h.awaitOutage("vals")
		h.wantFailedProbe("vals")
		h.put(`{"n":1}`, `{"n":"text"}`, `{"n":3,"s":"`+strings.Repeat("x", 2<<20)+`"}`, `{"n":-1}`, `{"s":"no key"}`)
		row := rowOf(t, "{}")
		row.Value = rulesql.ObjectValue(rulesql.Member{Key: "n", Value: rulesql.IntValue(4)}, rulesql.Member{Key: "raw", Value: rulesql.StringValue("\\x\x00\xff")})
		testkit.Must(t, h.putRow(row))
		db.Exec("CREATE TABLE vals (n int PRIMARY KEY CHECK (n > 0), s varchar(50), f double precision, b boolean, raw " + binary + ")")
		h.wantDeadLetters("", "text", "", "", "")
		testkit.Must(t, h.probe())
		h.settings["ssl"] = "on"
		if h.probe() == nil {
			t.Error("a sink that requires TLS connects without it")
		}
		want(t, "SELECT s FROM vals WHERE b AND f = 0.12345678901234", `'); drop table vals; -- \ 😀`)
		want(t, "SELECT s FROM vals WHERE n = 2 AND f IS NULL", `{"a":[1]}`)
		want(t, "SELECT raw FROM vals WHERE n = 4", "\\x\x00\xff")
		want(t, "SELECT written FROM lacewing_sink_positions", "1-8")
		db.Exec("DELETE FROM vals WHERE n = 1")
		h.retryDeadLetters()
		h.put(`{"n":5}`)
		h.wantDeadLetters("text", "", "", "")
		want(t, "SELECT count(*) FROM vals", "4")
	})

	t.Run("one rejected row", func(t *testing.T) {
		db.Exec("CREATE TABLE lone (n int NOT NULL UNIQUE CHECK (n > 0))", "INSERT INTO lone VALUES (1)")
		h := open(t, direct, "INSERT INTO lone VALUES (${n})")
		h.steer(plugins.Stop)
		h.put(`{"n":"word"}`)
		if err := h.probe(); err == nil || !strings.Contains(err.Error(), "rejects every queued row") {
			t.Errorf("the test of the sink gives %v, want the rejection of the row", err)
		}
		h.steer(plugins.Start)
		h.wantDeadLetters("word")
		h.put(`{"n":-1}`)
		h.wantDeadLetters("word", "")
		h.put(`{}`)
		h.wantDeadLetters("word", "", "")
		h.put(`{"n":1}`, `{"n":1}`, `{"n":1}`, `{"n":1}`) // duplicates need no later row that succeeds
		h.wantDeadLetters("word", "", "", "uplicate", "uplicate", "uplicate", "uplicate")
		db.Exec("DROP TABLE lone")
		h.put(`{"n":2}`)
		h.awaitOutage("lone")
	})

	t.Run("runs of rejected rows", func(t *testing.T) {
		db.Exec("CREATE TABLE runs (n int NOT NULL)", "DELETE FROM lacewing_sink_positions")
		h := open(t, direct, "INSERT INTO runs VALUES (${n})")
		var reasons []string
		for i, run := range []int{1, 2, 20, 1} {
			for range run {
				h.put(`{}`)
				reasons = append(reasons, "")
			}
			h.put(`{"n":1}`)
			h.wantDeadLetters(reasons...)
			want(t, "SELECT count(*) FROM runs", fmt.Sprint(i+1))
			want(t, "SELECT written FROM lacewing_sink_positions", fmt.Sprint("1-", len(reasons)+i+1))
		}

		// A row that comes again within a run does not become a second dead letter.
		h.steer(plugins.Stop)
		h.put(`{}`, `{}`, `{}`)
		var copies []*engine.Message
		q := h.set.Get("s").queue
		q.Scan(func(x engine.OutboxEntry, _ bool) bool { copies = append(copies, x.Clone()); return true })
		testkit.Must(t, q.Transfer(copies[0]))
		h.steer(plugins.Start)
		h.wantDeadLetters(append(reasons, "", "", "")...)
	})

	// A crash during a retry leaves rows both in the queue and among the dead letters.
	t.Run("repeated retry", func(t *testing.T) {
		db.Exec("CREATE TABLE retried (n int, CONSTRAINT small CHECK (n < 0))")
		h := open(t, direct, "INSERT INTO retried VALUES (${n})")
		h.putNumbers(0, 3)
		h.wantDeadLetters("small", "small", "small")
		h.retryDeadLetters()
		h.wantDeadLetters("small", "small", "small")
		var copies []*engine.Message
		dead := h.env.Engine.Outbox(deadletter.QueueOf("sink/s"))
		dead.Scan(func(x engine.OutboxEntry, _ bool) bool { copies = append(copies, x.Clone()); return true })
		db.Exec("ALTER TABLE retried DROP CONSTRAINT small")
		h.retryDeadLetters()
		h.wantDeadLetters()
		for _, m := range copies[1:] {
			testkit.Must(t, dead.Transfer(m))
		}
		h.retryDeadLetters()
		h.wantDeadLetters()
		want(t, "SELECT concat(count(*), ' ', count(DISTINCT n)) FROM retried", "3 3")
	})

	// Rows come again after a crash, and out of order if several nodes have adopted parts of a queue.
	t.Run("repeated rows", func(t *testing.T) {
		db.Exec("CREATE TABLE repeats (n int)")
		h := open(t, direct, "INSERT INTO repeats VALUES (${n})")
		h.steer(plugins.Stop)
		h.putNumbers(0, 10)
		var copies []*engine.Message
		q := h.set.Get("s").queue
		q.Scan(func(x engine.OutboxEntry, _ bool) bool { copies = append(copies, x.Clone()); return true })
		h.steer(plugins.Purge)
		h.steer(plugins.Start)
		for _, some := range [][]*engine.Message{copies[5:], copies[3:7], copies, copies} {
			for _, m := range some {
				testkit.Must(t, q.Transfer(m))
			}
			h.awaitEmpty()
		}
		want(t, "SELECT concat(count(*), ' ', count(DISTINCT n)) FROM repeats", "10 10")
	})

	t.Run("lost connections and a killed server", func(t *testing.T) {
		db.Exec("CREATE TABLE stream (id serial, n int)")
		line := servertest.NewLine(t, db.Addr)
		h := open(t, fmt.Sprintf(address, line.Addr), "INSERT INTO stream (n) VALUES (${n})")
		const rounds, each = 20, 500
		for i := range rounds {
			h.putNumbers(i*each, (i+1)*each)
			line.Cut(false)
			if i == rounds/2 && kind == "mysql" { // the children of a killed PostgreSQL delay its restart
				db.Stop()
				db.Start()
			}
			testkit.Eventually(t, "rows are written", func() bool { return h.state().Queue < each })
		}
		h.wantDeadLetters()
		want(t, "SELECT concat(count(*), ' ', sum(CASE WHEN n + 1 = place THEN 1 ELSE 0 END)) FROM "+
			"(SELECT n, row_number() OVER (ORDER BY id) AS place FROM "+schema+"stream) AS numbered", fmt.Sprint(rounds*each, " ", rounds*each))
	})
}

func TestInfluxDB(t *testing.T) {
	t.Parallel()
	address, query := servertest.InfluxDB(t)
	h := start(t, Settings{"type": "influxdb", "url": "http://" + address + "/write?db=iot", "line": "m,device=${d} n=${n},s=${s}"})
	const hostile = "x\\\" y=1,z=\"\nevil v=1\\"
	text, err := json.Marshal(hostile)
	testkit.Must(t, err)
	h.put(`{"n":1,"d":"a b,c=\"d\\e","s":`+string(text)+"}", `{"n":2.5}`, `{"n":3}`)
	h.awaitOutage("database not found")
	h.wantFailedProbe("database not found")
	query("CREATE DATABASE iot")
	h.awaitEmpty()
	h.steer(plugins.Stop)
	h.put(`{"n":4}`, `{"n":"text"}`, `{"n":5,"d":"a\\"}`, `{"n":6}`)
	h.steer(plugins.Start)
	h.wantDeadLetters("field type conflict", "cannot be a name or tag")
	got := query("SELECT n, device, s FROM m")
	if len(got) != 5 || got[0][2] != `a b,c="d\e` || got[0][3] != hostile || got[4][1] != 6.0 || len(query("SHOW MEASUREMENTS")) != 1 {
		t.Errorf("got %q", got)
	}

	query("CREATE RETENTION POLICY day ON iot DURATION 1d REPLICATION 1 DEFAULT")
	h.steer(plugins.Stop)
	h.change(Settings{"line": "m n=${n} ${at}"})
	h.put(`{"n":7,"at":9}`, fmt.Sprintf(`{"n":8,"at":%d}`, time.Now().Unix()), `{"n":9,"at":5}`)
	h.steer(plugins.Start)
	h.wantDeadLetters("", "", "retention policy dropped=2", "retention policy dropped=2")
	if got := query("SELECT n FROM m"); len(got) != 1 || got[0][1] != 8.0 {
		t.Errorf("got %v, want only the current point", got)
	}
}

func TestKafkaWithKcat(t *testing.T) {
	t.Parallel()
	cluster, url := startKafka(t)
	h := start(t, Settings{"type": "kafka", "url": url, "topic": "rows", "key": "k"})
	h.putNumbers(0, 3)
	h.awaitEmpty()
	cmd := exec.CommandContext(t.Context(), testkit.Program(t, "kcat"), "-C", "-q", "-c3", "-b", cluster.ListenAddrs()[0], "-t", "rows", "-f", "%k %s %h\n")
	id := idHeader + "=" + h.set.Get("s").series
	want := fmt.Sprintf(`k {"n":0} %[1]s-1`+"\n"+`k {"n":1} %[1]s-2`+"\n"+`k {"n":2} %[1]s-3`, id)
	if got := strings.TrimSpace(testkit.Run(t, cmd)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestMosquittoGivesItsReason(t *testing.T) {
	t.Parallel()
	address, dir := testkit.Address(t), t.TempDir()
	_, port, _ := net.SplitHostPort(address)
	acl := testkit.WriteFile(t, filepath.Join(dir, "acl"), []byte("topic read #\n"))
	file := testkit.WriteFile(t, filepath.Join(dir, "conf"), []byte("user root\nlistener "+port+" 127.0.0.1\nallow_anonymous true\nacl_file "+acl+"\n"))
	testkit.Serve(t, exec.Command(testkit.Program(t, "mosquitto"), "-c", file), testkit.Listening("tcp", address))
	h := start(t, Settings{"type": "mqtt", "url": "mqtt://" + address, "topic": "up/${n}"})
	h.putNumbers(0, 5)
	h.wantCause("not authorized")
}

func TestMosquitto(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	_, port, _ := net.SplitHostPort(address)
	file := filepath.Join(t.TempDir(), "conf")
	testkit.Must(t, os.WriteFile(file, []byte("listener "+port+" 127.0.0.1\nallow_anonymous true\n"), 0o600))
	servertest.Run(t, testkit.Listening("tcp", address), testkit.Program(t, "mosquitto"), "-c", file)
	there, err := testclient.Dial(address, packet.Connect{Version: packet.V311, ClientID: "there", CleanStart: true})
	testkit.Must(t, err)
	defer there.Leave()
	testkit.Must(t, there.Subscribe("#", 2))
	h := start(t, Settings{"type": "mqtt", "url": "mqtt://" + address, "topic": "up/${n}", "qos": "2"})
	testkit.Must(t, h.probe())
	h.put(`{"n":0}`, `{"n":"#"}`, `{"n":"a\tb"}`, `{"n":1}`)
	h.wantDeadLetters("not a valid topic name", "contains U+0009")
	h.change(Settings{"qos": "0"})
	h.put(`{"n":2}`)
	for n, qos := range []packet.QoS{2, 2, 0} {
		m, err := there.Message()
		if err != nil || m.Topic != fmt.Sprint("up/", n) || m.Payload != fmt.Sprintf(`{"n":%d}`, n) || m.QoS != qos {
			t.Fatalf("got %+v, %v", m, err)
		}
	}
	h.awaitEmpty()
}
