//go:build integration

package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// keeps gives what a new subscriber on a node gets of retained messages: everything that comes before a message of its own does.
func (f *fleet) keeps(b *box, n int) (map[string]string, error) {
	id := fmt.Sprint("reader", n)
	c, err := testclient.Dial(b.MQTT, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true})
	if err != nil {
		return nil, err
	}
	defer c.Leave()
	if err := errors.Join(c.Subscribe("r/#", 0), c.Publish("r/"+id, 0, false, "x")); err != nil {
		return nil, err
	}
	got := map[string]string{}
	for {
		m, err := c.Message()
		if err != nil || m.Topic == "r/"+id {
			return got, err
		}
		if m.Retain {
			got[m.Topic] = m.Payload
		}
	}
}

// All nodes have the same retained messages, also those that were away, stood still, or have lost everything.
func TestRetainedAgree(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	readers := 0
	want := map[string]string{}
	all := func(what string, boxes ...*box) {
		t.Helper()
		for _, b := range boxes {
			var got map[string]string
			var err error
			begin := time.Now()
			testkit.Eventually(f.t, fmt.Sprintf("%s: %s has what was set", what, b.Name), func() bool {
				readers++
				got, err = f.keeps(b, readers)
				return err == nil && maps.Equal(got, want)
			})
			t.Logf("%s: %s after %v", what, b.Name, time.Since(begin).Round(time.Millisecond))
		}
	}
	set := func(c *testclient.Client, topic, text string) {
		t.Helper()
		if err := c.Publish(topic, 1, true, text); err != nil {
			t.Fatal(err)
		}
		want[topic] = text
		if text == "" {
			delete(want, topic)
		}
	}
	p := make([]*testclient.Client, 3)
	for i, b := range f.boxes {
		p[i] = f.enter(b, fmt.Sprint("p", i), nil)
		for j := range 20 {
			set(p[i], fmt.Sprintf("r/%d/%d", i, j), "first")
		}
	}
	all("set", f.boxes...)
	away := f.boxes[2]
	f.kill(away)
	for j := range 10 {
		set(p[0], fmt.Sprintf("r/2/%d", j), "")
		set(p[1], fmt.Sprintf("r/0/%d", j), "second")
	}
	all("one is away", f.boxes[:2]...)
	f.start(away)
	all("one is back", f.boxes...)
	// It stands still, and the others take it for dead; then it goes on, with what a client has told it.
	p[2] = f.enter(away, "p2", nil)
	f.pause(away)
	set(p[0], "r/0/1", "while it stood still")
	set(p[1], "r/2/11", "")
	testkit.Eventually(f.t, "the others take it for dead", func() bool {
		s, err := f.boxes[0].status()
		return err == nil && slices.ContainsFunc(s.Members, func(m api.ClusterMember) bool { return m.Name == away.Name && !m.Running })
	})
	f.boxes[2].Process.Resume()
	set(p[2], "r/2/12", "of the one that stood still")
	all("it goes on", f.boxes...)
	f.kill(away)
	if err := os.RemoveAll(away.Dir + "/store"); err != nil {
		t.Fatal(err)
	}
	set(p[0], "r/1/1", "")
	f.start(away)
	all("it has lost its messages", f.boxes...)
	for _, b := range f.boxes { // and all of it is on disk
		f.kill(b)
	}
	f.start(f.boxes...)
	all("all were killed", f.boxes...)
	f.agree(3, f.boxes...)
	again := f.enter(f.boxes[2], "again", nil)
	set(again, "r/0/1", "last")
	set(again, "r/0/2", "")
	all("after all", f.boxes...)
}
