//go:build integration || !race

package cluster_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// seen is what a client has got, however often.
type seen struct {
	mu sync.Mutex
	m  map[string]int
}

// note notes what c gets, until its connection ends.
func (s *seen) note(c *testclient.Client) {
	for {
		select {
		case m := <-c.Messages():
			s.add(m)
			continue
		case <-c.Over():
		}
		for len(c.Messages()) > 0 {
			s.add(<-c.Messages())
		}
		return
	}
}

func (s *seen) add(m testclient.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.m[m.Payload]++
}

func (s *seen) misses(want []string) (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range want {
		if s.m[text] == 0 {
			list = append(list, text)
		}
	}
	return list
}

// enter connects a client of MQTT 3.1.1 with a session that stays.
func (f *fleet) enter(b *box, id string, got *seen) *testclient.Client {
	f.t.Helper()
	var c *testclient.Client
	testkit.Eventually(f.t, id+" is let in", func() bool {
		var err error
		c, err = testclient.Dial(b.MQTT, packet.Connect{Version: packet.V311, ClientID: id, KeepAlive: 30})
		return err == nil
	})
	f.t.Cleanup(c.Leave)
	if got != nil {
		go got.note(c)
	}
	return c
}

// A message that one node has acknowledged reaches a session on another, whichever of them is killed meanwhile.
func TestLinkSurvivesKills(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"zone.external.max_mqueue_len": "0"})
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	from, to := f.boxes[0], f.boxes[2]
	got := &seen{m: map[string]int{}}
	s := f.enter(to, "s", got)
	if err := s.Subscribe("k/#", 1); err != nil {
		t.Fatal(err)
	}
	p := f.enter(from, "p", nil)
	testkit.Eventually(f.t, "messages cross", func() bool {
		return p.Publish("k/1", 1, false, "first") == nil && got.misses([]string{"first"}) == nil
	})
	var acked []string
	publish := func(n int, meanwhile func(i int)) {
		for i := range n {
			text := fmt.Sprint(len(acked))
			if err := p.Publish("k/2", 1, false, text); err != nil {
				t.Fatal(err)
			}
			acked = append(acked, text)
			meanwhile(i)
		}
	}
	publish(300, func(i int) {
		switch i {
		case 100:
			f.kill(to)
		case 200:
			f.start(to)
		}
	})
	f.kill(from) // with what still waits for the other
	f.enter(to, "s", got)
	f.start(from)
	testkit.Eventually(f.t, "everything that was acknowledged has come", func() bool { return got.misses(acked) == nil })
	p = f.enter(from, "p", nil)
	testkit.Eventually(f.t, "messages cross again", func() bool {
		return p.Publish("k/1", 1, false, "last") == nil && got.misses([]string{"last"}) == nil
	})
	t.Logf("%d acknowledged messages have come", len(acked))
}
