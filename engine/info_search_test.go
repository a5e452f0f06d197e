package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/monitor"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestTopicLevels compares the pages of branches with what the names say, for names with characters on both sides of the slash.
func TestTopicLevels(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "c")
	random := rand.New(rand.NewPCG(3, 5))
	name := func() string {
		b := make([]byte, 1+random.IntN(7))
		for i := range b {
			b[i] = "//-.0a"[random.IntN(6)]
		}
		return string(b)
	}
	retained, filters, others := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for range 60 {
		r, f := name(), name()
		retained[r], filters[f], others[name()] = true, true, true
		if err := w.e.Retain(&Message{Topic: r, Payload: []byte("x")}); err != nil {
			t.Fatal(err)
		}
		if err := w.e.Subscribe("c", Subscription{Filter: f, RetainHandling: 2}); err != nil {
			t.Fatal(err)
		}
	}
	var busy []string
	for n := range others {
		busy = append(busy, n)
	}
	slices.Sort(busy)
	for _, prefix := range []string{"", "/", "a/", "-/", "//", "-a/", "none/"} {
		want := map[string]TopicLevel{}
		for _, set := range []map[string]bool{retained, filters, others} {
			for n := range set {
				rest, below := strings.CutPrefix(n, prefix)
				if !below {
					continue
				}
				level, _, deeper := strings.Cut(rest, "/")
				x := want[level]
				x.Level, x.Topic, x.Deeper = level, prefix+level, x.Deeper || deeper
				want[level] = x
			}
		}
		var all []string
		for level, x := range want {
			x.Retained = retained[x.Topic]
			for n := range retained {
				if n == x.Topic || strings.HasPrefix(n, x.Topic+"/") {
					x.RetainedBelow++
				}
			}
			if filters[x.Topic] {
				x.Subscribers = 1
			}
			want[level] = x
			all = append(all, level)
		}
		slices.Sort(all)
		var got []TopicLevel
		for after := (*string)(nil); ; {
			page, more := w.e.TopicLevels(prefix, after, 3, busy)
			got = append(got, page...)
			if !more || len(got) > 1000 {
				break
			}
			after = &page[len(page)-1].Level
		}
		if len(got) != len(all) {
			t.Fatalf("below %q: got %d levels, want %d: %+v, want %q", prefix, len(got), len(all), got, all)
		}
		for i, x := range got {
			if x != want[all[i]] {
				t.Errorf("below %q: got %+v, want %+v", prefix, x, want[all[i]])
			}
		}
	}
}

// TestTopicLevelsEnd: a page of names that were made to be slow ends early, and the pages have all of them.
func TestTopicLevelsEnd(t *testing.T) {
	w := newWorld(t)
	var names []string
	for i := range 2000 {
		names = append(names, fmt.Sprintf("%04d%s/x", i, strings.Repeat("-", 100)), strings.Repeat("-", i+1)+"/x")
	}
	slices.Sort(names)
	seen, pages, last := 0, 0, ""
	for after := (*string)(nil); ; pages++ {
		page, more := w.e.TopicLevels("", after, 1000, names)
		for _, x := range page {
			if x.Level <= last || !x.Deeper {
				t.Fatalf("%+v comes behind %q", x, last)
			}
			last = x.Level
		}
		seen += len(page)
		if !more {
			break
		}
		after = &last
	}
	if seen != len(names) || pages < 10 {
		t.Errorf("%d levels on %d pages, want %d on more than 10", seen, pages+1, len(names))
	}
}

// TestBusyTopics: the busiest topics are found among many, with about their rates and with who publishes most of them.
func TestBusyTopics(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	w := newWorld(t)
	w.e.BusyTopics()
	b := w.e.NewBatch()
	b.begin()
	publish := func(topic, from string, size int) {
		m := Message{Topic: topic, From: from, Payload: make([]byte, size)}
		b.name = append(b.name[:0], topic...)
		b.publish(&m, b.lookup(b.name), qos2Packet{})
	}
	const all = 400000
	for i := range all {
		b.now += int64(10 * time.Microsecond) // 100,000 a second
		switch {
		case i%4 == 0:
			publish("busy", fmt.Sprint("c", min(i/4%3, 1)), 10) // a third is of c0
		case i%20 == 1:
			publish("large", "c9", 1000)
		default:
			publish(fmt.Sprint("t/", i), "other", 1)
		}
	}
	found := map[string]BusyTopic{}
	for _, x := range w.e.BusyTopics() {
		found[x.Topic] = x
	}
	near := func(what string, got, want int64) {
		if got < want*7/10 || got > want*13/10 {
			t.Errorf("%s: got %d, want about %d", what, got, want)
		}
	}
	near("messages of busy", found["busy"].Messages, all/4)
	near("those of c1", found["busy"].FromMessages, all/4*2/3)
	near("messages of large", found["large"].Messages, all/20)
	near("bytes of large", found["large"].Bytes, all/20*1000)
	if found["busy"].From != "c1" || len(found) > monitor.MaxBusyTopics {
		t.Errorf("busy is published by %q, want c1; %d topics are remembered, want %d at most", found["busy"].From, len(found), monitor.MaxBusyTopics)
	}
	if every := w.e.busy.Interval(); every < 16 {
		t.Errorf("of so many messages one in %d is looked at, want fewer", every)
	}
}
