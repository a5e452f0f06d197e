//go:build integration

package rules

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// pipe is a rule on the topic name, and a sink of the same name, in the real binary.
type pipe struct {
	t      *testing.T
	b      *broker
	name   string
	client *testclient.Client
}

// newPipe creates a pipe. The arguments after columns are those of "ctl sinks add".
func newPipe(t *testing.T, b *broker, name, columns string, sink ...string) *pipe {
	c, err := testclient.Dial(b.MQTT, packet.Connect{ClientID: name, CleanStart: true})
	testkit.Must(t, err)
	t.Cleanup(func() { c.Leave() })
	p := &pipe{t, b, name, c}
	p.run(append([]string{"sinks", "add", name}, sink...)...)
	p.run("rules", "add", name, "SELECT "+columns+` FROM "`+name+`"`, "--sink", name)
	return p
}

func (p *pipe) command(args ...string) *exec.Cmd {
	return p.b.Ctl(args...)
}

func (p *pipe) run(args ...string) string { return testkit.Run(p.t, p.command(args...)) }

func (p *pipe) publish(payloads ...string) {
	for _, payload := range payloads {
		testkit.Must(p.t, p.client.Publish(p.name, 1, false, payload))
	}
}

// backlog queues messages while the sink is stopped.
func (p *pipe) backlog(payloads ...string) {
	p.run("sinks", "stop", p.name)
	p.publish(payloads...)
	p.run("sinks", "start", p.name)
}

// await waits until the sink has the given state, such as "running, 0 queued, 1 dead".
func (p *pipe) await(want string) {
	p.t.Helper()
	testkit.Retry(p.t, func() error {
		var sink struct {
			Nodes []struct {
				State, Error string
				Queue        int
				Dead         int `json:"dead_letters"`
			}
		}
		testkit.Must(p.t, json.Unmarshal([]byte(p.run("--json", "sinks", "show", p.name)), &sink))
		n := sink.Nodes[0]
		if got := fmt.Sprintf("%s, %d queued, %d dead", n.State, n.Queue, n.Dead); got != want {
			return fmt.Errorf("sink %s: got %s (%s), want %s", p.name, got, n.Error, want)
		}
		return nil
	})
}

// wantFailingTest checks that "ctl sinks test" fails with these words.
func (p *pipe) wantFailingTest(words string) {
	p.t.Helper()
	if out, err := p.command("sinks", "test", p.name).CombinedOutput(); err == nil || !strings.Contains(string(out), words) || strings.Contains(string(out), "\uFFFD") {
		p.t.Errorf("the test of sink %s gives %q, want a failure with %q", p.name, out, words)
	}
}

func wantValue(t *testing.T, db *servertest.Server, query, want string) {
	t.Helper()
	var got string
	if err := db.DB.QueryRow(query).Scan(&got); err != nil || got != want {
		t.Errorf("%s: got %q and %v, want %q", query, got, err, want)
	}
}

func numbered(n int) (payloads []string) {
	for i := range n {
		payloads = append(payloads, fmt.Sprintf(`{"v":%d}`, i))
	}
	return payloads
}

// fromManual returns the value of the example in the manual's page on sinks that contains the given text.
func fromManual(t *testing.T, text string) string {
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs/guides/sinks.md"))
	testkit.Must(t, err)
	for line := range strings.Lines(string(page)) {
		if _, value, _ := strings.Cut(line, " = "); strings.HasPrefix(line, "    ") && strings.Contains(value, text) {
			return strings.TrimSpace(value)
		}
	}
	t.Fatalf("the manual has no example with %q", text)
	return ""
}

// Payloads in the styles of common devices.
const (
	tasmota  = `{"Time":"2026-03-01T10:00:00","AM2301":{"Temperature":21.5,"Humidity":48},"TempUnit":"C"}`
	zigbee   = `{"temperature":"unavailable","linkquality":87,"state":"ON","update":{"installed_version":12}}`
	shelly   = `{"src":"shellyplus1-a8032ab12345","method":"NotifyStatus","params":{"ts":1772359200.25,"temperature:0":{"tC":23}}}`
	thingsV3 = `{"end_device_ids":{"device_id":"eui-70b3"},"received_at":"2026-03-01T10:00:00.123456789Z","uplink_message":{"decoded_payload":{"temp":"19.25"}}}`

	deviceColumns = `clientid, timestamp, try_float(coalesce([payload.AM2301.Temperature, payload.temperature, payload.params.'temperature:0'.tC, ` +
		`payload.uplink_message.decoded_payload.temp])) AS temp`
)

var devices = []string{tasmota, zigbee, shelly, thingsV3}

// badValue is a statement that fails for one value, with an error that does not look like one about data.
type badValue struct{ name, setup, sql, good, bad string }

func testBadValues(t *testing.T, b *broker, db *servertest.Server, kind, url string, cases []badValue) {
	for _, c := range cases {
		t.Run("bad value/"+c.name, func(t *testing.T) {
			db.Exec(strings.Split(c.setup, ";;")...)
			p := newPipe(t, b, c.name, "payload AS v", kind, "url="+url, "sql="+c.sql)
			p.publish(c.good, c.bad, c.good)
			p.await("running, 0 queued, 1 dead")
			wantValue(t, db, "SELECT count(*) FROM "+c.name, "2")
		})
	}
}

func TestSinkWithPostgreSQL(t *testing.T) {
	t.Parallel()
	db, b := servertest.PostgreSQL(t), startBrokers(t, 1, "")[0]
	url := "postgres://device@" + db.Addr + "/mqtt"
	db.Exec("CREATE USER device", "CREATE USER nobody", "GRANT CREATE ON SCHEMA public TO device", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO device",
		"ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO device")
	trigger := func(table, body string) string {
		return fmt.Sprintf("CREATE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql AS 'DECLARE n int; BEGIN %s; RETURN new; END';;"+
			"CREATE TRIGGER t BEFORE INSERT ON %[1]s FOR EACH ROW EXECUTE FUNCTION %[1]s()", table, body)
	}
	testBadValues(t, b, db, "postgresql", url, []badValue{
		{"known", "CREATE TABLE known (v int);;" + trigger("known", "SELECT 1 INTO STRICT n WHERE new.v = 1"), "INSERT INTO known VALUES (${v})", "1", "2"},
		{"policy", "CREATE TABLE policy (v int);;ALTER TABLE policy ENABLE ROW LEVEL SECURITY;;CREATE POLICY p ON policy USING (v = 1)", "INSERT INTO policy VALUES (${v})", "1", "2"},
		{"tree", "CREATE EXTENSION ltree;;CREATE TABLE tree (v ltree)", "INSERT INTO tree VALUES (${v})", "a.b", "a.living room"},
		{"hang", "CREATE TABLE hang (v int);;" + trigger("hang", "IF new.v = 2 THEN RAISE query_canceled; END IF"), "INSERT INTO hang VALUES (${v})", "1", "2"},
	})
	t.Run("missing partition", func(t *testing.T) {
		db.Exec("CREATE TABLE parts (id serial, v int) PARTITION BY RANGE (v)")
		p := newPipe(t, b, "parts", "payload.v AS v", "postgresql", "url="+url, "sql=INSERT INTO parts (v) VALUES (${v})", "dead_letters.max_len=10")
		p.publish(numbered(100)...)
		p.await("away, 100 queued, 0 dead")
		p.wantFailingTest("no partition")
		db.Exec("CREATE TABLE part PARTITION OF parts DEFAULT")
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "SELECT count(*) FROM (SELECT v, row_number() OVER (ORDER BY id) AS place FROM parts) AS t WHERE v + 1 = place", "100")
	})
	t.Run("slow backlog", func(t *testing.T) {
		db.Exec(strings.Split("CREATE TABLE slow (v int);;"+trigger("slow", "PERFORM pg_sleep(0.02)"), ";;")...)
		for name, limit := range map[string][]string{"slow1": {"url=" + url, "timeout=1s"}, "slow2": {"url=" + url + "?statement_timeout=700"}} {
			p := newPipe(t, b, name, "payload.v AS v", append([]string{"postgresql", "sql=INSERT INTO slow VALUES (${v})"}, limit...)...)
			p.backlog(numbered(70)...)
			defer wantValue(t, db, "SELECT count(*) >= 70 AND count(*) <= 140 FROM slow", "true")
			defer p.await("running, 0 queued, 0 dead")
		}
	})
	t.Run("privileges", func(t *testing.T) {
		db.Exec("CREATE TABLE closed (v int NOT NULL)", "CREATE TABLE pos (sink text, series text, written text, updated_at timestamp, PRIMARY KEY (sink, series))")
		p := newPipe(t, b, "closed", "payload AS v", "postgresql", "url=postgres://nobody@"+db.Addr+"/mqtt", "position_table=pos", "sql=INSERT INTO closed VALUES (${v})")
		p.wantFailingTest("permission denied for table pos")
		db.Exec("GRANT SELECT, INSERT, UPDATE ON pos TO nobody")
		p.wantFailingTest("permission denied for table closed")
		db.Exec("GRANT INSERT ON closed TO nobody")
		p.run("sinks", "test", "closed")
		wantValue(t, db, "SELECT (SELECT count(*) FROM closed) + (SELECT count(*) FROM pos)", "0")
		p.run("sinks", "update", "closed", "url=postgres://"+testkit.Address(t)+"/mqtt")
		p.wantFailingTest("connection refused")
	})
	t.Run("column types", func(t *testing.T) {
		db.Exec("CREATE TABLE typed (v bytea, l float8[], j jsonb, p jsonb)")
		p := newPipe(t, b, "typed", "payload", "postgresql", "url="+url, "sql=INSERT INTO typed VALUES (${payload.v}, ${payload.l}, ${payload.j}, ${payload})")
		p.publish(`{"v":"first"}`)
		p.await("running, 0 queued, 0 dead")
		db.Exec("DELETE FROM typed", "ALTER TABLE typed ALTER v TYPE text")
		p.publish(`{"v":"a"}`)
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "DELETE FROM typed RETURNING v", "a")
		p.publish(`{"l":[1.5,null],"j":"ON"}`)
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "SELECT concat_ws(' ', l, j, p->>'j') FROM typed", `{1.5,NULL} "ON" ON`)
	})
	t.Run("devices", func(t *testing.T) {
		db.Exec("CREATE TABLE readings (at timestamptz, device text, temp float8)")
		p := newPipe(t, b, "devices", deviceColumns, "postgresql", "url="+url, "sql="+fromManual(t, "to_timestamp"))
		p.publish(devices...)
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "SELECT concat(count(*), ' ', sum(temp)) FROM readings WHERE at BETWEEN now() - interval '5 min' AND now()", "4 63.75")
	})
}

func TestSinkWithMariaDB(t *testing.T) {
	t.Parallel()
	db, b := servertest.MariaDB(t), startBrokers(t, 1, "")[0]
	url := "mysql://mqtt:public@" + db.Addr + "/mqtt"
	testBadValues(t, b, db, "mysql", url, []badValue{
		{"emoji", "CREATE TABLE emoji (v varchar(9), n int) CHARSET utf8mb3;;INSERT INTO emoji VALUES ('a', 0), ('b', 0)", "UPDATE emoji SET n = n + 1 WHERE v = ${v}", "a", "😀"},
		{"dates", "CREATE TABLE dates (v date)", "INSERT INTO dates VALUES (STR_TO_DATE(${v}, '%Y-%m-%d'))", "2026-03-01", "unknown"},
		{"years", "CREATE TABLE years (v int) PARTITION BY RANGE (v) (PARTITION p VALUES LESS THAN (2030))", "INSERT INTO years VALUES (${v})", "2026", "2036"},
	})
	rows := append(append(numbered(100), "{}"), numbered(99)...)
	t.Run("table without transactions", func(t *testing.T) {
		db.Exec("CREATE TABLE plain (v int NOT NULL) ENGINE=MyISAM")
		p := newPipe(t, b, "plain", "payload.v AS v", "mysql", "url="+url, "sql=INSERT INTO plain VALUES (${v})")
		p.wantFailingTest("cannot roll back")
		p.backlog(rows...)
		p.await("away, 200 queued, 0 dead")
		db.Exec("ALTER TABLE plain ENGINE=InnoDB")
		p.await("running, 0 queued, 1 dead")
		wantValue(t, db, "SELECT count(*) FROM plain", "199")
	})
	t.Run("procedure without transactions", func(t *testing.T) {
		db.Exec("CREATE TABLE hidden (v int NOT NULL) ENGINE=MyISAM", "CREATE PROCEDURE put(x int) INSERT INTO hidden VALUES (x)")
		p := newPipe(t, b, "hidden", "payload.v AS v", "mysql", "url="+url, "sql=CALL put(${v})")
		p.backlog(rows...)
		p.await("away, 200 queued, 0 dead")
		p.run("sinks", "test", "plain")
		wantValue(t, db, "SELECT count(*) FROM hidden", "100")
	})
	t.Run("privileges", func(t *testing.T) {
		db.Exec("CREATE TABLE closed (v int)", "CREATE USER reader", "GRANT SELECT ON mqtt.* TO reader")
		newPipe(t, b, "closed", "payload AS v", "mysql", "url=mysql://reader@"+db.Addr+"/mqtt", "sql=INSERT INTO closed VALUES (${v})").wantFailingTest("denied")
	})
	t.Run("devices", func(t *testing.T) {
		db.Exec("CREATE TABLE readings (at datetime(3), device text, temp double)", "SET GLOBAL time_zone = '-06:00'")
		p := newPipe(t, b, "devices", deviceColumns, "mysql", "url="+url, "sql="+fromManual(t, "TIMESTAMPADD"))
		p.publish(devices...)
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "SELECT concat(count(*), ' ', sum(temp)) FROM readings WHERE at BETWEEN utc_timestamp() - INTERVAL 5 MINUTE AND utc_timestamp(3)", "4 63.75")
		p.run("rules", "update", "devices", strings.Replace(fromManual(t, "rfc3339_to_unix_ts"), "sensors/#", "devices", 1))
		p.publish(thingsV3)
		p.await("running, 0 queued, 0 dead")
		wantValue(t, db, "SELECT min(at) FROM readings", "2026-03-01 10:00:00.123")
	})
}

func TestSinkWithInfluxDB(t *testing.T) {
	t.Parallel()
	address, query := servertest.InfluxDB(t)
	query("CREATE DATABASE iot")
	b, url := startBrokers(t, 1, "")[0], "url=http://"+address+"/write?db=iot"
	want := func(t *testing.T, q, want string) {
		t.Helper()
		var got []any
		for _, row := range query(q) {
			got = append(got, row[1:]...)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", q, got, want)
		}
	}
	for name, settings := range map[string][]string{
		"millis": {url, "line=millis v=${v} ${timestamp}"},
		"micros": {url + "&precision=us", "line=micros v=${v}"},
	} {
		t.Run("time/"+name, func(t *testing.T) {
			p := newPipe(t, b, name, "timestamp, payload.v AS v", append([]string{"influxdb"}, settings...)...)
			p.publish(`{"v":1}`)
			p.await("running, 0 queued, 0 dead")
			want(t, "SELECT v FROM "+name+" WHERE time > now() - 5m AND time <= now()", "[1]")
		})
	}
	t.Run("word in a number field", func(t *testing.T) {
		p := newPipe(t, b, "word", "clientid, payload AS temp, 1 AS count", "influxdb", url, "line="+fromManual(t, "count=${count}i"))
		p.publish("unavailable", "21.5")
		p.await("running, 0 queued, 1 dead")
		want(t, "SELECT temp FROM readings WHERE temp > 21", "[21.5]")
	})
	t.Run("no database", func(t *testing.T) {
		p := newPipe(t, b, "nodb", "1 AS v", "influxdb", "url=http://"+address+"/write", "line=m v=${v}")
		p.wantFailingTest("database is required")
		p.publish("")
		p.await("away, 1 queued, 0 dead")
	})
	t.Run("devices", func(t *testing.T) {
		p := newPipe(t, b, "devices", "payload, coalesce(payload.received_at, payload.params.ts) AS at", "influxdb", url, "line=devices ${payload}f ${at}")
		p.publish(devices...)
		p.await("running, 0 queued, 0 dead")
		want(t, "SELECT sum(AM2301_Temperature), sum(update_installed_version) FROM devices WHERE time > now() - 5m", "[21.5 12]")
		want(t, `SELECT "params_temperature:0_tC" FROM devices WHERE time = '2026-03-01T10:00:00.25Z'`, "[23]")
		want(t, `SELECT uplink_message_decoded_payload_temp FROM devices WHERE time = '2026-03-01T10:00:00.123456789Z'`, "[19.25]")
	})
}

// The brokers are the mock cluster of librdkafka, which shares no code with the sink's client.
func TestSinkWithLibrdkafka(t *testing.T) {
	t.Parallel()
	kcat := testkit.Program(t, "kcat")
	cmd := exec.Command(kcat, "-C", "-b", "unused", "-t", "rows", "-X", "test.mock.num.brokers=2", "-u", "-q", "-f", "%T %k %h %s\n")
	cmd.Args = append(cmd.Args, "-d", "mock")
	mock := testkit.Start(t, cmd)
	brokers, err := mock.Match(&mock.Stderr, `bootstrap.servers=(\S+)`)
	testkit.Must(t, err)
	p := newPipe(t, startBrokers(t, 1, "")[0], "devices", deviceColumns, "kafka", "url=kafka://"+brokers, "topic=rows", "value=${timestamp}")
	p.backlog(devices...)
	p.await("running, 0 queued, 0 dead")
	p.run("sinks", "update", "devices", "compression=gzip", "header.1=temp: ${temp}")
	p.publish(tasmota)
	_, err = mock.Match(&mock.Stdout, `(temp=21\.5)`)
	testkit.Must(t, err)
	lines := strings.Split(strings.TrimSpace(mock.Stdout.String()), "\n")
	for _, line := range lines {
		if f := strings.Fields(line); len(lines) != 5 || len(f) != 4 || f[0] != f[3] || f[1] != "devices" {
			t.Errorf("got %q of %d records, want 5 with the time of their messages", line, len(lines))
		}
	}
}

func TestSinksWithHTTPAndMosquitto(t *testing.T) {
	t.Parallel()
	b := startBrokers(t, 1, "")[0]
	t.Run("HTTP", func(t *testing.T) {
		requests := make(chan string, 10)
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
			body, _ := io.ReadAll(q.Body) // the test compares it
			requests <- q.URL.Path + " " + q.Header.Get("Content-Type") + " " + string(body)
		}))
		defer server.Close()
		p := newPipe(t, b, "web", "payload.src AS id", "http", "url="+server.URL, "path=dev/${id}/r", "body=<id>${id}</id>")
		p.publish(devices...)
		p.await("running, 0 queued, 3 dead")
		if got := <-requests; got != "/dev/shellyplus1-a8032ab12345/r application/xml <id>shellyplus1-a8032ab12345</id>" {
			t.Errorf("got %s", got)
		}
	})
	t.Run("mosquitto", func(t *testing.T) {
		address := testkit.Address(t)
		_, port, _ := net.SplitHostPort(address)
		file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "conf"), []byte("listener "+port+" 127.0.0.1\nallow_anonymous true\n"))
		servertest.Run(t, testkit.Listening("tcp", address), testkit.Program(t, "mosquitto"), "-c", file)
		there, err := testclient.Dial(address, packet.Connect{ClientID: "there", CleanStart: true})
		testkit.Must(t, err)
		defer there.Leave()
		testkit.Must(t, there.Subscribe("#", 1))
		newPipe(t, b, "hub", `payload, '12345' AS name`, "mqtt", "url=mqtt://"+address, "topic=up", `payload=[${name},${payload}]`).publish(devices...)
		for _, payload := range devices {
			if m, err := there.Message(); err != nil || m.Payload != `["12345",`+payload+"]" {
				t.Fatalf("got %+v, %v", m, err)
			}
		}
	})
	for _, version := range []string{"mqttv5", "mqttv4"} {
		t.Run("loop/"+version, func(t *testing.T) {
			p := newPipe(t, b, version, "payload", "mqtt", "url=mqtt://"+b.MQTT, "topic="+version, "payload=${payload}", "proto_ver="+version)
			p.publish("once")
			p.await("running, 0 queued, 0 dead")
			if got := strings.Join(strings.Fields(p.run("rules", "show", version)), " "); !strings.Contains(got, "matched 2 ") {
				t.Errorf("got %s, want the message and one copy", got)
			}
		})
	}
}
