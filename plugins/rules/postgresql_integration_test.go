//go:build integration

package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broker is a process of the real binary.
type broker struct {
	*testkit.Node
	t    testing.TB
	file string
}

// startBrokers starts n nodes that have the same configuration file.
func startBrokers(t testing.TB, n int, conf string) (all []*broker) {
	for _, node := range testkit.NewNodes(t, "n", n) {
		b := &broker{Node: node, t: t, file: testkit.WriteFile(t, filepath.Join(t.TempDir(), "lacewing.conf"), []byte(conf))}
		b.Args = []string{"--config", b.file}
		b.Start(t)
		all = append(all, b)
	}
	for _, b := range all {
		b.await()
	}
	return all
}

func (b *broker) await() { testkit.Must(b.t, b.Process.Await(testkit.Listening("tcp", b.MQTT))) }

func (b *broker) ctl(args ...string) {
	testkit.Run(b.t, b.Ctl(args...))
}

func database(t testing.TB, settings ...string) (db *servertest.Server, url string) {
	db = servertest.PostgreSQL(t, settings...)
	db.Exec("create table readings (seq bigserial, device text, temp double precision, node text)")
	return db, "postgres://root@" + db.Addr + "/mqtt"
}

func countRows(db *servertest.Server) (n int) {
	_ = db.DB.QueryRow("select count(*) from readings").Scan(&n) // 0 while the server is down
	return n
}

// example returns the configuration file with which the manual starts.
func example(t testing.TB, url string) string {
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs/guides/rules.md"))
	testkit.Must(t, err)
	block, _, _ := strings.Cut(string(page)[strings.Index(string(page), "    rule.readings.sql"):], "\n\n")
	return strings.Replace(block, "postgres://lacewing@127.0.0.1:5432/iot", url, 1) + "\n"
}

func TestExampleOfTheManual(t *testing.T) {
	t.Parallel()
	db, url := database(t)
	const device = "pump'); drop table readings; --"
	c, err := testclient.Dial(startBrokers(t, 1, example(t, url))[0].MQTT, packet.Connect{ClientID: device, CleanStart: true})
	testkit.Must(t, err)
	defer c.Leave()
	for _, payload := range []string{`{"temp": 20}`, "text", `{"temp": 21.5}`, `{"temp": 30}`} {
		testkit.Must(t, c.Publish("sensors/1", 1, false, payload))
	}
	testkit.Eventually(t, "the rows are in the table", func() bool { return countRows(db) >= 2 })
	var got string
	testkit.Must(t, db.DB.QueryRow("select string_agg(device || '=' || temp, ',' order by seq) from readings").Scan(&got))
	if want := device + "=21.5," + device + "=30"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// publisher sends numbered messages over a persistent MQTT 3.1.1 session, and resumes it on any node after a failure.
type publisher struct {
	id       string
	qos      packet.QoS
	window   int
	brokers  []*broker
	allowed  *atomic.Int64 // how many messages each publisher may have begun
	finished *atomic.Int64 // the acknowledged messages of all publishers

	begun    int
	inflight []flight
}

type flight struct {
	n        int
	released bool // PUBREC has arrived
}

func (f flight) id() uint16 { return uint16(f.n%65535 + 1) }

func (p *publisher) packet(f flight, dup bool) packet.Packet {
	if f.released {
		return &packet.Ack{Kind: packet.TypePubrel, PacketID: f.id()}
	}
	return &packet.Publish{Topic: []byte("sensors/" + p.id), QoS: p.qos, PacketID: f.id(), Dup: dup, Payload: fmt.Appendf(nil, `{"temp":%d}`, 21+f.n)}
}

var errSessionLost = errors.New("the broker has lost the session")

// run sends total messages. It starts with the node of the given index.
func (p *publisher) run(ctx context.Context, node, total int) error {
	for ; ctx.Err() == nil; node++ {
		c, err := testclient.Open(p.brokers[node%len(p.brokers)].MQTT, packet.Connect{Version: packet.V311, ClientID: p.id})
		if err == nil {
			err = p.converse(ctx, c, total)
			c.Close()
		}
		if err == nil || err == errSessionLost {
			return err
		}
		time.Sleep(100 * time.Millisecond) // a client's reconnect delay
	}
	return ctx.Err()
}

func (p *publisher) converse(ctx context.Context, c *testclient.Conn, total int) error {
	if p.begun > 0 && !c.Ack.SessionPresent {
		return errSessionLost
	}
	var out []packet.Packet
	for _, f := range p.inflight {
		out = append(out, p.packet(f, true))
	}
	for p.begun < total || len(p.inflight) > 0 {
		// The window is refilled when it is half empty, so that one write has many messages.
		for refill := len(p.inflight) <= p.window/2; refill && len(p.inflight) < p.window && p.begun < min(total, int(p.allowed.Load())); p.begun++ {
			p.inflight = append(p.inflight, flight{n: p.begun})
			out = append(out, p.packet(flight{n: p.begun}, false))
		}
		if len(out) > 0 {
			if err := c.Send(out...); err != nil {
				return err
			}
		}
		out = nil
		if len(p.inflight) == 0 {
			if err := testkit.Poll(ctx, time.Hour, testkit.Check(func() bool { return int(p.allowed.Load()) > p.begun })); err != nil {
				return err
			}
			continue
		}
		answer, err := c.Next(testkit.Timeout)
		if err != nil {
			return err
		}
		ack := answer.(*packet.Ack)
		i := slices.IndexFunc(p.inflight, func(f flight) bool { return f.id() == ack.PacketID })
		if ack.Kind == packet.TypePubrec {
			p.inflight[i].released = true
			out = append(out, p.packet(p.inflight[i], false))
		} else {
			p.inflight = slices.Delete(p.inflight, i, i+1)
			p.finished.Add(1)
		}
	}
	return nil
}

const publishers = 4

// load is a group of publishers.
type load struct {
	allowed, finished atomic.Int64
	running           sync.WaitGroup
}

func startLoad(t testing.TB, brokers []*broker, qos packet.QoS, window, total, allowed int) *load {
	l := &load{}
	l.allowed.Store(int64(allowed / publishers))
	for i := range publishers {
		p := &publisher{id: fmt.Sprint("d", i, "-", time.Now().UnixNano()), qos: qos, window: window, brokers: brokers, allowed: &l.allowed, finished: &l.finished}
		l.running.Go(func() {
			if err := p.run(t.Context(), i, total/publishers); err != nil && t.Context().Err() == nil {
				t.Errorf("%s: %v", p.id, err)
			}
		})
	}
	t.Cleanup(l.running.Wait)
	return l
}

// rowCount returns the size of a run, which LACEWING_RULE_ROWS can raise.
func rowCount(t testing.TB, standard string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("LACEWING_RULE_ROWS"), standard))
	testkit.Must(t, err)
	return n / publishers * publishers
}

// TestExactlyOnce publishes QoS 2 messages while brokers and the database are killed. In the cluster, the last fault is
// the loss of a node that has queued rows.
func TestExactlyOnce(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			db, url := database(t)
			brokers := startBrokers(t, nodes, `rule.r.sql = SELECT clientid, payload.temp AS temp, node FROM "sensors/#"
				rule.r.sink = db
				sink.db.type = postgresql
				sink.db.url = `+url+`
				sink.db.sql = INSERT INTO readings (device, temp, node) VALUES (${clientid}, ${temp}, ${node})`)
			settle := func() {
				if nodes > 1 {
					brokers[0].ctl("cluster", "safe-to-stop", "--wait", "2m")
				}
			}
			crash := func() {
				brokers[1%nodes].Kill()
				brokers[1%nodes].Start(t)
				brokers[1%nodes].await()
			}
			faults := []func(){crash, db.Stop, db.Start, crash, db.Stop, crash, db.Start}
			if nodes > 1 {
				faults = []func(){crash, db.Stop, db.Start, func() { settle(); db.Stop() }, brokers[0].Kill, db.Start}
			}
			total := rowCount(t, "8000")
			settle()
			step := total / (len(faults) + 1)
			l := startLoad(t, brokers, 2, 50, total, step)
			for i, fault := range faults { // each strikes in the middle of a step
				testkit.Within(t, 3*time.Minute, "the publishers advance", func() bool { return int(l.finished.Load()) >= i*step+step/2 || t.Failed() })
				l.allowed.Store(int64((i + 2) * step / publishers))
				fault()
			}
			l.allowed.Store(int64(total))
			testkit.Within(t, 3*time.Minute, "all messages are acknowledged", func() bool { return int(l.finished.Load()) == total || t.Failed() })
			last := brokers[nodes-1]
			testkit.Within(t, 3*time.Minute, "all rows are in the table and no queue has any", func() bool { return countRows(db) >= total && last.queued() == 0 })

			var rows, distinct, disordered int
			testkit.Must(t, db.DB.QueryRow(`select count(*), count(distinct (device, temp)), count(*) filter (where temp < before)
				from (select *, lag(temp) over (partition by device, node order by seq) as before from readings) r`).Scan(&rows, &distinct, &disordered))
			t.Logf("%d messages, %d faults: %d rows, %d distinct, %d out of order", total, len(faults), rows, distinct, disordered)
			if rows != total || distinct != total || disordered != 0 {
				t.Fail()
			}
		})
	}
}

// queued returns the number of rows in the sinks' queues on all reachable nodes.
func (b *broker) queued() (n int) {
	var list []struct{ Queue int }
	out, err := b.Ctl("--json", "sinks", "list").Output() // without the warning about a node that is down
	testkit.Must(b.t, err)
	testkit.Must(b.t, json.Unmarshal(out, &list))
	for _, c := range list {
		n += c.Queue
	}
	return n
}

// BenchmarkPostgreSQL compares the rows per second of the manual's example, from the first PUBLISH to the last row, with
// a bare loop of batched inserts and with a subscriber that inserts one row per message. Run it with -benchtime 1x.
func BenchmarkPostgreSQL(b *testing.B) {
	db, url := database(b, "fsync=on")
	conn, err := pgx.Connect(b.Context(), url)
	testkit.Must(b, err)
	defer conn.Close(b.Context())
	const insert, batchSize = "insert into readings (device, temp) values ($1, $2)", 1000
	total := rowCount(b, "200000")
	measure := func(name string, n int, f func()) float64 {
		db.Exec("truncate readings restart identity", "checkpoint")
		start := time.Now()
		f()
		testkit.Within(b, 10*time.Minute, name, func() bool { // the sequence is cheaper to poll than the table
			var last int
			testkit.Must(b, db.DB.QueryRow("select last_value from readings_seq_seq").Scan(&last))
			return last >= n && countRows(db) == n
		})
		rate := float64(n) / time.Since(start).Seconds()
		b.ReportMetric(rate, name+"-rows/s")
		return rate
	}
	bare := measure("batch", total, func() {
		for from := 0; from < total; from += batchSize {
			var batch pgx.Batch
			for i := from; i < min(from+batchSize, total); i++ {
				batch.Queue(insert, "d0-1700000000000000000", float64(i))
			}
			testkit.Must(b, conn.SendBatch(b.Context(), &batch).Close())
		}
	})
	with := startBrokers(b, 1, example(b, url))
	rule := measure("rule", total, func() { startLoad(b, with, 1, 1000, total, total) })

	without := startBrokers(b, 1, "zone.external.max_mqueue_len = 0\n")
	subscriber, err := testclient.Dial(without[0].MQTT, packet.Connect{Version: packet.V311, ClientID: "subscriber", CleanStart: true})
	testkit.Must(b, err)
	defer subscriber.Leave()
	testkit.Must(b, subscriber.Subscribe("sensors/#", 1))
	few := total / 20 / publishers * publishers
	single := measure("subscriber", few, func() {
		startLoad(b, without, 1, 1000, few, few)
		for range few {
			var payload struct{ Temp float64 }
			m, err := subscriber.Message()
			testkit.Must(b, errors.Join(err, json.Unmarshal([]byte(m.Payload), &payload)))
			_, err = conn.Exec(b.Context(), insert, m.Topic, payload.Temp)
			testkit.Must(b, err)
		}
	})
	b.ReportMetric(rule/bare, "rule/batch")
	b.ReportMetric(rule/single, "rule/subscriber")
	b.ReportMetric(0, "ns/op")
}
