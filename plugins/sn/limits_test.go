package sn_test

import (
	"fmt"
	"net/netip"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func TestSleeperKeepsTheNewest(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.device("d", clean).subscribe("ab", qos1).send(DISCONNECT, 60).want(DISCONNECT)
		all := numbers(20_000)
		w.say("ab", 1, "kept")
		w.say("ab", 0, all...)
		kept := all[w.Dropped("queue_full"):]
		if len(kept) < 1000 || len(kept) > 1500 {
			t.Fatalf("got %d that wait, want about 1300", len(kept))
		}
		d.send(PINGREQ, "d").take(short, "ab", "kept")
		for _, payload := range kept {
			d.want(PUBLISH, short, "ab", 0, payload)
		}
		d.want(PINGRESP)
	})
}

func TestSlowDeviceMissesNothing(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		all := numbers(5000)
		for _, n := range all {
			w.mqtt.Publish("a/"+n, n, true)
		}
		d := w.device("d", clean).send(SUBSCRIBE, qos0, 1, "a/#").want(SUBACK, qos0, 0, 1, ok)
		for i := range all {
			b := d.Next()
			if b == nil {
				t.Fatalf("got %d retained messages, want %d", i, len(all))
			}
			d.send(REGACK, firstID+i, word(b[4:]), ok).want(PUBLISH, retain, firstID+i, 0, string(b[8:]))
		}
	})
}

func TestTopicLimits(t *testing.T) {
	for _, limit := range []string{"mqtt.sn.max_topics=1", "mqtt.sn.max_topic_bytes=5B"} {
		run(t, func(t *testing.T, w *world) {
			d := w.device("d", clean).send(REGISTER, 0, 1, "a/1").want(REGACK, firstID, 1, ok)
			d.send(REGISTER, 0, 2, "a/2").want(REGACK, 0, 2, unsupported)
			d.send(SUBSCRIBE, qos1, 3, "a/2").want(SUBACK, qos0, 0, 3, unsupported)
			d.send(SUBSCRIBE, qos1, 4, "a/+").want(SUBACK, qos1, 0, 4, ok)
			w.say("a/2", 1, "no room")
			w.say("a/1", 1, "next")
			d.take(0, firstID, "next")
			w.wantDropped("topics_full", 3)
		}, limit)
	}
}

// What the engine does not take yet is not acknowledged, and waits in order as far as there is room.
func TestHeldByEngine(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.mqtt.Subscribe("#")
		c, _ := w.Engine.Client("mqtt")
		z, _ := w.Engine.Zone(c.Zone)
		z.PublishLimit = engine.RateLimit{Rate: 1, Burst: 1}
		if err := w.Engine.SetZone(c.Zone, z); err != nil {
			t.Fatal(err)
		}
		d, large := w.device("d", clean|will), strings.Repeat("x", 60_000)
		for _, n := range numbers(3) {
			d.send(PUBLISH, short, "ab", 0, n)
		}
		for id := 1; id <= 3; id++ {
			d.send(PUBLISH, qos1|short, "ab", id, large)
		}
		d.want(PUBACK, "ab", 3, busy).send(DISCONNECT).quiet()
		time.Sleep(20 * time.Second)
		d.want(PUBACK, "ab", 1, ok).want(PUBACK, "ab", 2, ok).want(DISCONNECT)
		for _, payload := range append(numbers(3), large, large) {
			w.mqtt.Want("ab", payload)
		}
		w.silent("it has left in good order")
	})
}

func heap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // pools take two
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestFlood(t *testing.T) {
	for reason, datagram := range map[string][]byte{
		"search_rate":    frame(SEARCHGW, byte(0)),
		"refused":        frame(CONNECT, clean, version, 1),
		"dialogues_full": frame(CONNECT, will, version, 1, strings.Repeat("x", 2000)),
		"not_connected":  frame(PINGREQ),
	} {
		t.Run(reason, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				d, flood := w.device("d", clean), make([]device, 10_000)
				for i := range flood {
					flood[i] = w.stranger()
				}
				before := heap()
				for _, s := range flood {
					s.Send(datagram)
				}
				d.send(PUBLISH, qos1|short, "ab", 1).want(PUBACK, "ab", 1, ok)
				if grown := heap() - before; grown > 8<<20 || w.Dropped(reason) < len(flood)/2 {
					t.Errorf("got %d bytes more and %d dropped, want below 8 MB and most", grown, w.Dropped(reason))
				}
				time.Sleep(time.Minute)
				answered := 0
				for _, s := range flood {
					for b := s.Next(); b != nil; b = s.Next() {
						answered += len(b)
					}
				}
				if sent := len(flood) * len(datagram); answered > sent {
					t.Errorf("got %d bytes for %d, want no more", answered, sent)
				}
				w.device("later", will)
			}, "mqtt.sn.max_connections=500")
		})
	}
}

// BenchmarkIdle reports the heap and the goroutines for each of many clients that do nothing. Those of MQTT have no
// sockets here, so their figure is the part of the engine alone.
// Expect about 2 KB of heap for a sleeping device with one subscription.
func BenchmarkIdle(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("sleeping/", n), func(b *testing.B) {
			measureIdle(b, n, func(w *world) {
				d := w.stranger()
				for i := range n {
					d.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 51, 100, byte(i)}), uint16(1+i>>8)) // nobody keeps the answers
					d.send(CONNECT, clean, version, 600, strconv.Itoa(i)).send(DISCONNECT, 3600)
				}
				d.send(PUBLISH, short, "ab", 0, "done")
				w.mqtt.Want("ab", "done")
			})
		})
		b.Run(fmt.Sprint("mqtt/", n), func(b *testing.B) {
			measureIdle(b, n, func(w *world) {
				l, err := w.Engine.AddListener(engine.ListenerOptions{Name: "idle", Protocol: "mqtt:idle"})
				for i := 0; i < n && err == nil; i++ {
					var c *inproc.Client
					if c, err = inproc.Dial(l, engine.ConnInfo{}, nil); err == nil {
						err = c.Send(&packet.Connect{ClientID: strconv.Itoa(i), CleanStart: true, KeepAlive: 3600})
						c.Next()
					}
				}
				if err != nil {
					b.Fatal(err)
				}
			})
		})
	}
}

func measureIdle(b *testing.B, n int, connect func(*world)) {
	for b.Loop() {
		w := start(b)
		w.mqtt.Subscribe("ab")
		before, goroutines := heap(), runtime.NumGoroutine()
		connect(w)
		b.ReportMetric(float64(heap()-before)/float64(n), "B/client")
		b.ReportMetric(float64(runtime.NumGoroutine()-goroutines)/float64(n), "goroutines/client")
	}
}
