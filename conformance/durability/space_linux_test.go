//go:build integration

package durability

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	spaceNodes  = flag.Int("space.nodes", 1, "the number of nodes in TestHogs")
	spaceCopies = flag.String("space.copies", "", "their cluster.replication.copies")
	spaceStore  = flag.Int("space.store", 128, "their store.max_bytes, in MB")
	spaceMemory = flag.Int("space.memory", 192, "their node.memory_limit, in MB")
	spaceHogs   = flag.String("space.hogs", "", "a regular expression that selects the hogs")
)

// A hogScene is a cluster with small limits. Subscribers use its first node, and publishers its last.
type hogScene struct {
	t     testing.TB
	nodes []*testkit.Node
}

func newHogScene(t testing.TB, storeMB int) *hogScene {
	s := &hogScene{t, testkit.NewNodes(t, "space", *spaceNodes, map[string]string{
		"store.max_bytes": fmt.Sprint(storeMB, "MB"), "node.memory_limit": fmt.Sprint(*spaceMemory, "MB"), "cluster.replication.copies": *spaceCopies,
		"zone.keep.mqueue_when_full": "refuse", "listener.tcp.keep": "127.0.0.1:0", "listener.tcp.keep.zone": "keep",
	})}
	for _, n := range s.nodes {
		n.Env = []string{testkit.DefaultGC}
		n.Start(t)
	}
	for i, n := range s.nodes {
		s.dial(n.MQTT, fmt.Sprint("probe", i), 60).Leave()
	}
	return s
}

func (s *hogScene) home() string { return s.nodes[0].MQTT }
func (s *hogScene) far() string  { return s.nodes[len(s.nodes)-1].MQTT }

func (s *hogScene) dial(address, id string, expiry uint32) (c *testclient.Client) {
	s.t.Helper()
	testkit.Retry(s.t, func() (err error) {
		c, err = testclient.Dial(address, packet.Connect{ClientID: id, SessionExpiry: expiry})
		return err
	})
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *hogScene) forget(address, id string) {
	c := s.dial(address, id, 3600)
	testkit.Must(s.t, c.Subscribe(id, 1))
	c.Leave()
}

// flood returns a hog that publishes n messages as fast as it can, whether or not they are accepted.
func (s *hogScene) flood(id string, n, size int, retain bool, topic func(i int) string) func() error {
	c, payload := s.dial(s.far(), id, 0), strings.Repeat("x", size)
	return func() error {
		var waits []func() error
		rejected := 0
		for i := range n {
			if waits = append(waits, c.Begin(topic(i), 1, retain, (strconv.Itoa(i) + payload)[:size])); len(waits) < min(200, 1+1<<20/size) && i < n-1 {
				continue
			}
			for _, wait := range waits {
				if err := wait(); errors.Is(err, packet.QuotaExceeded) {
					rejected++
				} else if err != nil {
					return fmt.Errorf("%.20s: %w", id, err)
				}
			}
			waits = waits[:0]
		}
		s.t.Logf("%.20s: %d of %d messages were rejected", id, rejected, n)
		return nil
	}
}

func always(topic string) func(int) string { return func(int) string { return topic } }

// hogs returns the preparation of each hog, which returns its work.
func (s *hogScene) hogs() map[string]func() func() error {
	store, memory := *spaceStore<<20, *spaceMemory<<20
	return map[string]func() func() error{
		"forgotten": func() func() error {
			s.forget(s.home(), "forgotten")
			return s.flood("to-forgotten", store/8000*5/4, 8000, false, always("forgotten"))
		},
		"refusing": func() func() error {
			address, err := s.nodes[0].Process.Address("mqtt:tcp keep")
			testkit.Must(s.t, err)
			s.forget(address, "refusing")
			return s.flood("to-refusing", store/8000, 8000, false, always("refusing"))
		},
		"stream": func() func() error {
			testkit.Retry(s.t, func() error { return s.nodes[0].Ctl("streams", "add", "history", "history/#", "--max-size", "0").Run() })
			return s.flood(strings.Repeat("stream", 160), store/1000/2, 4, false, always("history/t"))
		},
		"retained": func() func() error {
			n := memory / 500_000
			small := s.flood("retained", n, 1, true, func(i int) string { return fmt.Sprint("state/", i) })
			testkit.Must(s.t, small())
			return s.flood("retained", n, 500_000, true, func(i int) string { return fmt.Sprint("state/", i) })
		},
		"delayed": func() func() error { return s.flood("delayed", 200, 400_000, false, always("$delayed/4000000/x")) },
		"subscriptions": func() func() error {
			c, long := s.dial(s.home(), "subscriptions", 0), strings.Repeat("x", 20_000)
			return func() error {
				for i := range memory / len(long) {
					if c.Subscribe(fmt.Sprint(long, i), 0) != nil {
						s.t.Logf("subscription %d was refused", i)
						break
					}
				}
				return nil
			}
		},
	}
}

// beModest makes small requests until stop is set, and returns their latencies. It then checks the queue that they have filled.
func (s *hogScene) beModest(stop *atomic.Bool) func() ([]time.Duration, error) {
	s.forget(s.home(), "modest")
	p, live := s.dial(s.far(), "to-modest", 0), s.dial(s.home(), "live", 0)
	testkit.Must(s.t, live.Subscribe("live", 1))
	return func() (latencies []time.Duration, err error) {
		pace := time.NewTicker(10 * time.Millisecond)
		defer pace.Stop()
		for ; !stop.Load() && err == nil; <-pace.C {
			text, began := strconv.Itoa(len(latencies)), time.Now()
			err = p.Publish("modest", 1, false, text)
			latencies = append(latencies, time.Since(began))
			if err = errors.Join(err, p.Publish("status", 1, true, text), p.Publish("live", 1, false, text)); err == nil {
				_, err = live.Message()
			}
		}
		if err != nil {
			return nil, fmt.Errorf("request %d of the modest client: %w", len(latencies), err)
		}
		c, err := testclient.Dial(s.home(), packet.Connect{ClientID: "modest", SessionExpiry: 3600})
		if err != nil {
			return nil, err
		}
		defer c.Close()
		for i := range latencies {
			if m, err := c.Message(); err != nil || string(m.Payload) != strconv.Itoa(i) {
				return nil, fmt.Errorf("message %d of the modest client: got %v, %w", i, m, err)
			}
		}
		return latencies, nil
	}
}

// run runs the hogs beside the modest client, and returns the 99th percentile of its latency.
func (s *hogScene) run(hogs ...func() error) time.Duration {
	s.t.Helper()
	var stop atomic.Bool
	var floods, all sync.WaitGroup
	var latencies []time.Duration
	modest, errs := s.beModest(&stop), make([]error, len(hogs)+1)
	all.Go(func() { latencies, errs[len(hogs)] = modest() })
	for i, hog := range hogs {
		floods.Go(func() { errs[i] = hog() })
	}
	floods.Wait()
	stop.Store(true)
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		s.t.Fatalf("%v\n%s", err, &s.nodes[0].Log)
	}
	slices.Sort(latencies)
	s.t.Logf("the modest client made %d requests", 3*len(latencies))
	return latencies[len(latencies)*99/100]
}

func (s *hogScene) checkMemory(when string) {
	for _, n := range s.nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process.Cmd.Process.Pid))
		testkit.Must(s.t, err)
		kB := func(field string) int {
			n, _ := strconv.Atoi(string(regexp.MustCompile(field + `:\s*(\d+)`).FindSubmatch(status)[1]))
			return n
		}
		peak := (kB("VmHWM") - kB("RssFile")) >> 10 // the kernel can evict the program's own pages
		if s.t.Logf("%s: %s had a peak of %d MB", when, n.Name, peak); peak > *spaceMemory {
			s.t.Errorf("want at most %d MB", *spaceMemory)
		}
	}
}

// TestHogs is the short form of the engine's simulation for real nodes.
func TestHogs(t *testing.T) {
	s := newHogScene(t, *spaceStore)
	var hogs []func() error
	for name, prepare := range s.hogs() {
		if regexp.MustCompile(*spaceHogs).MatchString(name) {
			hogs = append(hogs, prepare())
		}
	}
	s.run(hogs...)
	s.checkMemory("with the hogs")
	s.nodes[0].Kill()
	s.nodes[0].Start(t)
	s.dial(s.home(), "modest", 3600)
	s.checkMemory("after a restart")
}

// BenchmarkFullStore compares a modest client's latency beside a forgotten session in a full store and in one that has room.
func BenchmarkFullStore(b *testing.B) {
	var p99 [2]float64
	for i, storeMB := range []int{8 << 10, *spaceStore} {
		s := newHogScene(b, storeMB)
		hog := s.hogs()["forgotten"]()
		testkit.Must(b, hog())
		p99[i] = s.run(func() error { return errors.Join(hog(), hog(), hog(), hog()) }).Seconds()
		for _, n := range s.nodes {
			n.Kill()
		}
	}
	b.ReportMetric(p99[0]*1000, "ms-p99-empty")
	b.ReportMetric(p99[1]/p99[0], "full/empty")
}
