package engine

import (
	"context"
	"errors"
	"fmt"
	"go/build"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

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

// However far the clock goes in one step, things happen within a second of their time and in their order.
func TestClock(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.SessionExpiry = 0 }))
	began := w.Now()
	var got []string
	w.e.AddHooks("test", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
		got = append(got, m.Topic)
		due, err := time.ParseDuration(m.Topic + "s")
		if late := m.At.Sub(began) - due; err != nil || late < 0 || late > time.Second {
			t.Errorf("%s s: %v late, %v", m.Topic, late, err)
		}
		return false, packet.Success
	}})
	var want []string
	// the rings of the wheel turn at some of them
	for _, s := range []int{0, 1, 6, 7, 59, 61, 300, 409, 410, 4000, 26214, 26215, 26300, 80000} {
		name := fmt.Sprint(s)
		p := w.connect(packet.V5, name, persistent, func(c *packet.Connect) {
			c.SessionExpiry = packet.SessionNeverExpires
			c.Will = &packet.Will{Topic: name, Delay: uint32(s)}
		})
		p.hangUp()
		want = append(want, name)
	}
	w.pass(24 * time.Hour)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if d := w.Now().Sub(began); d != 24*time.Hour {
		t.Errorf("%v have passed, want a day", d)
	}
}

// The core does no I/O: neither it nor anything of this module that it stands on imports a package for files, sockets
// or processes. net/netip only knows addresses.
func TestNoIO(t *testing.T) {
	const module = "github.com/lacewing-mqtt/lacewing/"
	forbidden := func(p string) bool {
		switch p {
		case "net", "os", "syscall", "unsafe", "io/ioutil", "io/fs", "database/sql", "plugin", "testing":
			return true
		case "net/netip":
			return false
		}
		return strings.HasPrefix(p, "net/") || strings.HasPrefix(p, "os/") || strings.HasPrefix(p, "golang.org/")
	}
	seen := map[string]bool{}
	var visit func(dir, name string)
	visit = func(dir, name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		p, err := build.ImportDir(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range p.Imports {
			rest, ours := strings.CutPrefix(imp, module)
			switch {
			case strings.HasPrefix(rest, "internal/"):
				visit("../"+rest, imp)
			case ours:
				sub, below := strings.CutPrefix(rest, "engine/")
				if !below && rest != "engine" {
					t.Errorf("%s imports %s, which is not below the engine", name, imp)
					continue
				}
				visit(path.Join(".", sub), imp)
			case strings.Contains(strings.SplitN(imp, "/", 2)[0], "."):
				t.Errorf("%s imports the module %s", name, imp)
			case forbidden(imp):
				t.Errorf("%s imports %s", name, imp)
			}
		}
	}
	visit(".", module+"engine")
	for _, sub := range []string{"packet", "topic", "internal/ordered"} {
		if !seen[module+"engine/"+sub] {
			t.Errorf("engine/%s was not looked at: %v", sub, slices.Collect(func(yield func(string) bool) {
				for s := range seen {
					yield(s)
				}
			}))
		}
	}
	seen[module+"engine"] = true
	visit("acl", module+"engine/acl")
}
