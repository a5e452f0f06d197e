package engine

import (
	"context"
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestClose(t *testing.T) {
	w := newWorld(t)
	a := w.connect(packet.V5, "a", persistent)
	b := w.connect(packet.V311, "b", persistent)
	b.hangUp()
	for range 2 {
		if err := w.e.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	if d := want[*packet.Disconnect](a); d.Code != packet.ServerShuttingDown {
		t.Errorf("got %v, want 0x8B", d.Code)
	}
	if !a.isClosed() || w.e.Stats().Sessions.Count != 0 {
		t.Errorf("closed %v, sessions %d", a.isClosed(), w.e.Stats().Sessions.Count)
	}
	if _, err := w.l.Accept(ConnInfo{}, &sink{}); err != ErrClosed {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func TestBadSettings(t *testing.T) {
	w := newWorld(t)
	s := w.e.Settings()
	s.QueueLowMark = 0.9
	z, _ := w.e.Zone(DefaultZoneName)
	z.MaxQoS = 3
	errs := []error{
		w.e.Configure(s), w.e.SetZone("external", z), w.e.EnableRetainer(RetainerOptions{MaxPayload: -1}),
		w.l.Configure(ListenerOptions{Name: "external", Protocol: "mqtt:tcp", Zone: "none"}),
		w.l.Configure(ListenerOptions{Name: "other", Protocol: "mqtt:tcp"}),
	}
	_, err := New(Options{Node: "a/b"})
	for i, err := range append(errs, err) {
		if !errors.Is(err, ErrBadSetting) {
			t.Errorf("number %d: got %v, want ErrBadSetting", i, err)
		}
	}
	if _, err := w.e.AddListener(ListenerOptions{Name: "external", Protocol: "mqtt:tcp"}); !errors.Is(err, ErrExists) {
		t.Errorf("got %v, want ErrExists", err)
	}
	if got := w.e.Settings().QueueLowMark; got != 0.2 {
		t.Errorf("a refused value holds: %v", got)
	}
	w.l.Remove()
	if got := w.e.Listeners(); len(got) != 0 {
		t.Errorf("listeners: got %v", got)
	}
}
