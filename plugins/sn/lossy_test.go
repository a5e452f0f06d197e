package sn_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// air is one direction of a network that loses and doubles a fifth each, and delays by up to 19 ticks.
type air struct {
	*rand.Rand
	due map[int][][]byte // by tick
}

func (a air) put(now int, b []byte) {
	for range []int{0, 1, 1, 1, 2}[a.IntN(5)] {
		at := now + 1 + a.IntN(19)
		a.due[at] = append(a.due[at], b)
	}
}

// sensor publishes numbers with QoS 2 and hears them again. It has one request open, and repeats it.
type sensor struct {
	script []step
	heard  []string
	seen   map[int]bool // message ids of the gateway
}

type step struct{ request, answer []byte }

func newSensor(payloads []string, qos byte) *sensor {
	s := &sensor{seen: map[int]bool{}, script: []step{
		{frame(CONNECT, will, version, 600, "d"), frame(WILLTOPICREQ)},
		{frame(WILLTOPIC, qos0, "will"), frame(WILLMSGREQ)},
		{frame(WILLMSG, "gone"), frame(CONNACK, ok)},
		{frame(SUBSCRIBE, qos, 1, "#"), frame(SUBACK, qos, 0, 1, ok)},
	}}
	for i, p := range payloads {
		s.script = append(s.script,
			step{frame(PUBLISH, qos2|short, "up", i+2, p), frame(PUBREC, i+2)},
			step{frame(PUBREL, i+2), frame(PUBCOMP, i+2)})
	}
	return s
}

// hear takes a datagram, and gives the one that follows from it; nil if none does.
func (s *sensor) hear(b []byte) []byte {
	switch {
	case b[1] == PUBREL:
		return frame(PUBCOMP, word(b[2:]))
	case b[1] == PUBLISH:
		id := word(b[5:])
		if !s.seen[id] {
			s.seen[id], s.heard = true, append(s.heard, string(b[7:]))
		}
		if b[2]&qos2 != 0 {
			return frame(PUBREC, id)
		}
		return frame(PUBACK, word(b[3:]), id, ok)
	case len(s.script) > 0 && bytes.Equal(b, s.script[0].answer):
		if s.script = s.script[1:]; len(s.script) > 0 {
			return s.script[0].request
		}
	}
	return nil
}

func TestLossyNetwork(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				w.mqtt.Subscribe("#")
				r, all := rand.New(rand.NewPCG(seed, 0)), numbers(30)
				up, down := air{r, map[int][][]byte{}}, air{r, map[int][][]byte{}}
				d, s := w.stranger(), newSensor(all, qos1<<(seed%2))
				for now := 0; len(s.heard) < len(all) && now < 20_000; now++ {
					if now%10 == 0 && len(s.script) > 0 {
						up.put(now, s.script[0].request)
					}
					for _, b := range up.due[now] {
						d.Send(b)
					}
					for b := d.Next(); b != nil; b = d.Next() {
						down.put(now, b)
					}
					for _, b := range down.due[now] {
						if next := s.hear(b); next != nil {
							up.put(now, next)
						}
					}
					synctest.Sleep(100 * time.Millisecond)
				}
				if !slices.Equal(s.heard, all) {
					t.Fatalf("the device got %v, want %v", s.heard, all)
				}
				for _, payload := range all {
					w.mqtt.Want("up", payload)
				}
				w.silent("each once, and no will")
			}, "mqtt.sn.retry_interval=2s", "mqtt.sn.max_retries=20")
		})
	}
}
