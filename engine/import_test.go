package engine

import (
	"fmt"
	"testing"
	"time"
)

// With a store, a cluster and real brokers: conformance/features.

func TestImportSession(t *testing.T) {
	w := newWorld(t)
	z := DefaultZone()
	z.MaxQueueLen, z.MaxQueueBytes = 2, 100
	if err := w.e.SetZone(DefaultZoneName, z); err != nil {
		t.Fatal(err)
	}
	x := ImportedSession{ClientID: "d", Ends: w.Now().Add(time.Hour), Subscriptions: []Subscription{{Filter: "t", QoS: 1}}}
	for round := range 3 {
		x.Queue = append(x.Queue, &Message{Topic: "t", QoS: 1, Payload: make([]byte, 100)})
		if got, err := w.e.ImportSession(t.Context(), x); err != nil || got != (Imported{Subscriptions: 1, Queued: round + 1}) {
			t.Fatalf("got %+v, %v", got, err)
		}
		if _, err := w.e.Publish(&Message{Topic: "t", QoS: 1, Payload: []byte{byte(round + 1)}}); err != nil {
			t.Fatal(err)
		}
	}
	var got []byte
	for p := range w.e.sessionOf("d").queue.All() {
		got = append(got, p.Msg.Payload[0])
	}
	if fmt.Sprint(got, w.e.PendingImports()) != "[0 0 0 2 3] [d]" {
		t.Errorf("got %v, want each imported message once, and behind them as many others as the limit allows", got)
	}
	if info, _ := w.e.Session("d"); info.Expiry != 3600 {
		t.Errorf("got the expiry interval %d, want 3600", info.Expiry)
	}
	if v, _ := w.e.VitalsOf("d"); !v.Since.IsZero() {
		t.Errorf("got the time of disconnection %v, want none", v.Since)
	}
	w.pass(time.Hour + time.Second)
	if w.e.PendingImports() != nil {
		t.Error("the session outlasts its end")
	}
}

func TestBadImportChangesNothing(t *testing.T) {
	w := newWorld(t)
	for name, x := range map[string]ImportedSession{
		"no id":       {},
		"of a node":   {ClientID: LinkPrefix + "n"},
		"filter":      {ClientID: "d", Subscriptions: []Subscription{{Filter: "a/#/b"}}},
		"topic":       {ClientID: "d", Queue: []*Message{{Topic: "\xff"}}},
		"QoS":         {ClientID: "d", Queue: []*Message{{Topic: "t", QoS: 3}}},
		"properties":  {ClientID: "d", Queue: []*Message{{Topic: "t", Properties: []byte{0x26}}}},
		"topic alias": {ClientID: "d", Queue: []*Message{{Topic: "t", Properties: []byte{0x23, 0, 1}}}},
	} {
		if _, err := w.e.ImportSession(t.Context(), x); err == nil || w.e.PendingImports() != nil {
			t.Errorf("%s: got %v, and the sessions %q", name, err, w.e.PendingImports())
		}
	}
}
