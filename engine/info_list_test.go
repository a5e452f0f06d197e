package engine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestPages(t *testing.T) {
	w := newWorld(t)
	for _, i := range []int{5, 3, 9, 1, 7} {
		p := w.connect(packet.V5, fmt.Sprint("c", i), persistent)
		for j := range i {
			p.subscribe(fmt.Sprint("f", j), 1)
		}
		if i == 3 {
			p.hangUp()
		}
	}
	ids := func(rows []ClientInfo) (s []string) {
		for _, r := range rows {
			s = append(s, r.ClientID)
		}
		return s
	}
	rows, n := w.e.Clients(1, 2)
	if n != 4 || !slices.Equal(ids(rows), []string{"c5", "c7"}) {
		t.Errorf("clients: got %v of %d", ids(rows), n)
	}
	sessions, n := w.e.Sessions(1, 2)
	if n != 5 || len(sessions) != 2 || sessions[0].ClientID != "c3" || sessions[0].Connected || sessions[1].ClientID != "c5" {
		t.Errorf("sessions: got %v of %d", sessions, n)
	}
	var all []string
	for offset := 0; ; offset += 4 {
		page, n := w.e.Subscriptions(offset, 4)
		if n != 25 {
			t.Fatalf("subscriptions: got %d, want 25", n)
		}
		for _, r := range page {
			all = append(all, r.ClientID+" "+r.Filter)
		}
		if len(page) < 4 {
			break
		}
	}
	if len(all) != 25 || !slices.IsSorted(all) || len(slices.Compact(slices.Clone(all))) != 25 {
		t.Errorf("subscriptions: got %v", all)
	}
	if rows, n := w.e.Clients(4, 10); n != 4 || len(rows) != 0 {
		t.Errorf("page past the end: got %v of %d", rows, n)
	}
	if rows, _ := w.e.Clients(-1, 10); len(rows) != 0 {
		t.Errorf("negative offset: got %v", rows)
	}
	if rows, n := w.e.Routes(2, 3); n != 9 || len(rows) != 3 || rows[0].Filter != "f2" {
		t.Errorf("routes: got %v of %d", rows, n)
	}
}

// A zone that hides figures shows sessions without what they hold, from one row to the next.
func TestHideFigures(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s")
	s.subscribe("t", 1)
	w.connect(packet.V311, "p").say(pub("t", "x", 1, 1))
	s.expect("t", "x", 1) // it stays unacknowledged
	info, _ := w.e.Session("s")
	for _, hide := range []bool{false, true, false} {
		z := DefaultZone()
		z.HideFigures = hide
		if err := w.e.SetZone("external", z); err != nil {
			t.Fatal(err)
		}
		want := info
		if hide {
			want.Subscriptions, want.Inflight, want.AwaitingAck, want.Delivered, want.Enqueued = 0, 0, 0, 0, 0
		}
		if got, _ := w.e.Session("s"); got != want {
			t.Errorf("hide %v:\n got  %+v\n want %+v", hide, got, want)
		}
	}
	if info.Subscriptions != 1 || info.Delivered != 1 {
		t.Errorf("figures: got %+v", info)
	}
}
