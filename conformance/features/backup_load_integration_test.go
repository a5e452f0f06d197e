//go:build integration && linux

package features

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func startNodes(t *testing.T, prefix string, size int, more map[string]string) []*testkit.Node {
	nodes := testkit.NewNodes(t, prefix, size, map[string]string{
		"zone.external.max_mqueue_len": "0", "store.segment_size": "1MB", "plugins.loaded": "retainer,management,dashboard,delayed_publish,web_hook",
		"web.hook.rule.message.publish.1": `{"action": "on_message_publish", "topic": "alarms/#"}`,
	}, more)
	for _, p := range nodes {
		p.Start(t)
	}
	awaitReady(t, nodes)
	return nodes
}

// awaitReady waits until the nodes are one cluster. A new cluster without replication accepts clients before that.
func awaitReady(t *testing.T, nodes []*testkit.Node) {
	for _, p := range nodes {
		testkit.Must(t, p.Process.Await(func() error { return p.Get("/readyz", nil) }))
	}
	if len(nodes) == 1 {
		return
	}
	serving := fmt.Sprintf("\nlacewing_replication_homes{state=\"serving\"} %d\n", len(nodes))
	for i, p := range nodes {
		testkit.Eventually(t, "all nodes are in the registry", func() bool {
			metrics, _ := p.Metrics()
			return strings.Contains(metrics, serving) && !strings.Contains(metrics, "\nlacewing_registry_epoch 0\n")
		})
		next := nodetest.Connect(t, nodes[(i+1)%len(nodes)].MQTT, "receiver", "probe")
		sender := nodetest.Connect(t, p.MQTT, "sender")
		testkit.Eventually(t, "the link is up", func() bool { sender.Say("probe", 0, "probe"); return len(next.Messages()) > 0 })
		next.Leave()
		sender.Leave()
	}
}

// dialProcess connects a client that retries while its session is unavailable.
func dialProcess(t *testing.T, p *testkit.Node, id string) (c *testclient.Client) {
	t.Helper()
	testkit.Retry(t, func() (err error) { c, err = testclient.Dial(p.MQTT, resumable(id)); return err })
	return c
}

const (
	publishers  = 3
	subscribers = 9  // the first roamers of them keep moving between the nodes, and the others are offline
	roamers     = 6  // they acknowledge nothing, so their queues must have every message
	batch       = 10 // the last message of each batch is also retained, delayed and sent to the web hook
)

// progress has the number of acknowledged messages of each publisher.
type progress [publishers]int64

// load publishes numbered messages on all nodes while sessions move and the journals are cleaned.
type load struct {
	acknowledged [publishers]atomic.Int64
	moves        atomic.Int64
	stop         func()
}

func (l *load) progress() (p progress) {
	for i := range p {
		p[i] = l.acknowledged[i].Load()
	}
	return p
}

// publish publishes the next batch of publisher i.
func (l *load) publish(c *testclient.Client, i int) (err error) {
	n, text := l.acknowledged[i].Load(), ""
	var waits []func() error
	for range batch {
		n++
		text = fmt.Sprintf("%d:%d", i, n)
		waits = append(waits, c.Begin("data/"+text, 2, false, text))
	}
	waits = append(waits, c.Begin(fmt.Sprint("state/", i), 1, true, text), c.Begin("alarms/"+text, 1, false, text),
		c.Begin("$delayed/100000/later", 1, false, text), c.Begin("garbage", 1, true, strings.Repeat("x", 200<<10)))
	for _, wait := range waits {
		err = cmp.Or(err, wait())
	}
	if err == nil {
		l.acknowledged[i].Store(n)
	}
	return err
}

func startLoad(t *testing.T, nodes []*testkit.Node) *load {
	for i := range subscribers + 3 {
		id, filter := fmt.Sprint("s", i), "data/#"
		if i >= subscribers {
			filter = "$share/g/data/#"
		}
		c := dialProcess(t, nodes[i%len(nodes)], id)
		testkit.Must(t, c.Subscribe(filter, 2))
		c.Leave()
	}
	l := &load{}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	l.stop = func() { cancel(); running.Wait() }
	t.Cleanup(l.stop)
	for i := range publishers {
		c := nodetest.Connect(t, nodes[i].MQTT, fmt.Sprint("p", i))
		running.Go(func() {
			// The pauses grow, because every message has to be restored and read again, however long a busy machine takes for the backup.
			for pause := time.Duration(0); periodic.Sleep(ctx, pause); pause = min(pause+25*time.Millisecond, time.Second) {
				if err := l.publish(c.Client, i); err != nil {
					t.Errorf("publisher %d: %v", i, err)
					return
				}
			}
		})
	}
	for i := range roamers {
		running.Go(func() {
			for random := rand.New(rand.NewPCG(1, uint64(i))); periodic.Sleep(ctx, 10*time.Millisecond); {
				c, err := testclient.Open(nodes[random.IntN(len(nodes))].MQTT, resumable(fmt.Sprint("s", i)))
				if err != nil { // a session cannot move while its last move is unfinished
					continue
				}
				l.moves.Add(1)
				if !c.Ack.SessionPresent {
					t.Errorf("roamer %d has lost its session", i)
				}
				c.Close()
			}
		})
	}
	return l
}

// service is the receiver of the web hooks. It accepts the events of the current target only.
type service struct {
	*httptest.Server
	mu       sync.Mutex
	accepted string
	got      map[string]bool
}

func newService(t *testing.T) *service {
	s := &service{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct{ Payload string }
		s.mu.Lock()
		defer s.mu.Unlock()
		if json.NewDecoder(r.Body).Decode(&event) != nil || r.URL.Path != s.accepted {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		s.got[event.Payload] = true
	}))
	t.Cleanup(s.Close)
	return s
}

// resume connects a client whose session must exist.
func resume(t *testing.T, p *testkit.Node, id string) *testclient.Client {
	t.Helper()
	c := dialProcess(t, p, id)
	if !c.Ack.SessionPresent {
		t.Fatalf("session %s is missing", id)
	}
	testkit.Must(t, c.Subscribe("end/"+id, 2))
	return c
}

// parse returns the publisher and the number of a message.
func parse(t *testing.T, m testclient.Message) (publisher int, n int64) {
	t.Helper()
	_, err := fmt.Sscanf(m.Payload, "%d:%d", &publisher, &n)
	testkit.Must(t, err)
	return publisher, n
}

// readQueue calls f for each message that is queued for the client now.
func readQueue(t *testing.T, c *testclient.Client, id string, f func(testclient.Message)) {
	t.Helper()
	c.Begin("end/"+id, 2, false, "end")
	for {
		m, err := c.Message()
		testkit.Must(t, err)
		if m.Payload == "end" {
			return
		}
		f(m)
	}
}

// checkQueue checks that a session has the wanted messages of each publisher once and in order.
func checkQueue(t *testing.T, p *testkit.Node, id string, want progress) {
	t.Helper()
	c := resume(t, p, id)
	defer c.Leave()
	var last progress
	readQueue(t, c, id, func(m testclient.Message) {
		i, n := parse(t, m)
		if n <= last[i] || last[i] < want[i] && n != last[i]+1 {
			t.Fatalf("session %s has message %d of publisher %d after %d", id, n, i, last[i])
		}
		last[i] = n
	})
	for i := range want {
		if last[i] < want[i] {
			t.Fatalf("session %s has %d messages of publisher %d, want at least %d", id, last[i], i, want[i])
		}
	}
}

// checkShareGroup checks that the members of the share group together get each wanted message once. They all stay connected until
// then, because a member that has reached the end of its own queue takes over messages of the others.
func checkShareGroup(t *testing.T, nodes []*testkit.Node, want progress) {
	t.Helper()
	members := map[string]*testclient.Client{}
	for s := subscribers; s < subscribers+3; s++ {
		id := fmt.Sprint("s", s)
		members[id] = resume(t, nodes[s%len(nodes)], id)
		defer members[id].Leave()
	}
	var got progress
	seen := map[string]bool{}
	count := func(m testclient.Message) {
		if i, n := parse(t, m); n <= want[i] {
			if seen[m.Payload] {
				t.Fatalf("the share group has message %d of publisher %d twice", n, i)
			}
			seen[m.Payload] = true
			got[i]++
		}
	}
	testkit.Retry(t, func() error {
		for id, c := range members {
			readQueue(t, c, id, count)
		}
		if got != want {
			return fmt.Errorf("the share group has %v messages of the publishers, want %v", got, want)
		}
		return nil
	})
}

// verify restores a backup, and checks that it has everything that was acknowledged before it began.
func verify(t *testing.T, nodes []*testkit.Node, hooks *service, file string, want progress, crash bool) {
	t.Helper()
	hooks.mu.Lock()
	hooks.accepted, hooks.got = strings.TrimPrefix(nodes[0].Settings["web.hook.api.url"], hooks.URL), map[string]bool{}
	hooks.mu.Unlock()
	out, err := runCtl(nodes[len(nodes)-1].Dir, "--json", "restore", "--replace", file)
	testkit.Must(t, err)
	var restored struct{ Queued, Delayed, Outbound int64 }
	testkit.Must(t, json.Unmarshal([]byte(out), &restored))
	if crash {
		for _, p := range nodes {
			p.Kill()
		}
		for _, p := range nodes {
			p.Start(t)
		}
		awaitReady(t, nodes)
	}
	for s := range subscribers {
		checkQueue(t, nodes[s%len(nodes)], fmt.Sprint("s", s), want)
	}
	checkShareGroup(t, nodes, want)
	extras := int64(0)
	for i, last := range want {
		extras += last / batch
		for n := int64(batch); n <= last; n += batch {
			testkit.Eventually(t, fmt.Sprintf("the web hook gets event %d:%d", i, n), func() bool {
				hooks.mu.Lock()
				defer hooks.mu.Unlock()
				return hooks.got[fmt.Sprintf("%d:%d", i, n)]
			})
		}
		c := nodetest.Connect(t, nodes[i%len(nodes)].MQTT, "reader", fmt.Sprint("state/", i))
		m, err := c.Message()
		testkit.Must(t, err)
		if n, _ := strconv.ParseInt(m.Payload[2:], 10, 64); n < last {
			t.Errorf("got the retained message %s, want %d or later", m.Payload, last)
		}
		c.Leave()
	}
	if restored.Delayed < extras {
		t.Errorf("got %d delayed messages, want at least %d", restored.Delayed, extras)
	}
	t.Logf("%d nodes: acknowledged %v, restored %+v", len(nodes), want, restored)
}

var rewritten = regexp.MustCompile(`(?m)^lacewing_store_rewritten_bytes_total [1-9]`)

func TestBackupUnderLoad(t *testing.T) {
	rounds, _ := strconv.Atoi(cmp.Or(os.Getenv("LACEWING_BACKUP_ROUNDS"), "1"))
	for _, copies := range []string{"3", "1"} {
		t.Run("copies="+copies, func(t *testing.T) {
			hooks, dir := newService(t), t.TempDir()
			settings := func(path string) map[string]string {
				return map[string]string{"cluster.replication.copies": copies, "web.hook.api.url": hooks.URL + path}
			}
			source := startNodes(t, "a", 3, settings("/source"))
			l := startLoad(t, source)
			testkit.Eventually(t, "the journal is being cleaned", func() bool {
				metrics, _ := source[0].Metrics()
				return rewritten.MatchString(metrics)
			})
			var wants []progress
			file := func(round int) string { return filepath.Join(dir, strconv.Itoa(round)) }
			for round := range rounds {
				moves, before := l.moves.Load(), l.progress()
				testkit.Eventually(t, "the load goes on", func() bool {
					now := l.progress()
					return l.moves.Load() > moves+roamers && min(now[0]-before[0], now[1]-before[1], now[2]-before[2]) > batch
				})
				wants = append(wants, l.progress())
				succeed(t, source[round%3].Dir, fmt.Sprint(subscribers+3, " sessions"), "backup", "--full", file(round))
			}
			l.stop()
			t.Logf("%d connections of roaming clients", l.moves.Load())

			// Lose a node, so that the next messages stay in the queues for it.
			source[2].Kill()
			c := nodetest.Connect(t, source[0].MQTT, "p0")
			for range 2 {
				testkit.Must(t, l.publish(c.Client, 0))
			}
			if copies == "1" {
				fail(t, source[0].Dir, "a3@127.0.0.1 is unavailable", "backup", "--full", file(rounds))
				succeed(t, source[0].Dir, "backup_failed", "alarms")
				succeed(t, source[0].Dir, "a3@127.0.0.1 are missing", "backup", "--full", "--partial", file(rounds))
				succeed(t, dir, "the backup is partial", "restore", "--check", file(rounds))
				source[2].Start(t)
				awaitReady(t, source)
			}
			wants = append(wants, l.progress())
			succeed(t, source[0].Dir, fmt.Sprint(subscribers+3, " sessions"), "backup", "--full", file(rounds))
			for _, p := range source {
				p.Kill()
			}
			description, err := runCtl(dir, "restore", "--check", file(rounds))
			testkit.Must(t, err)
			t.Log(description) // it names the lost node if its guest took part

			// One target has the source's node names and size, or else other names and two nodes.
			cluster := func() []*testkit.Node { return startNodes(t, "a", 3, settings("/cluster")) }
			if copies == "1" {
				cluster = func() []*testkit.Node { return startNodes(t, "b", 2, settings("/cluster")) }
			}
			targets := [][]*testkit.Node{cluster(), startNodes(t, "c", 1, settings("/single"))}
			for round, want := range wants {
				verify(t, targets[round%2], hooks, file(round), want, round == 0)
			}
		})
	}
}
