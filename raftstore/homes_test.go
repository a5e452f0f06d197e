package raftstore

import (
	"bytes"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// openWithMembers returns a store whose member table has the nodes a, b and c, all marked up.
func openWithMembers(t *testing.T) *Store {
	t.Helper()
	s := open(t, Options{})
	for _, id := range []string{s.NodeID(), "a", "b", "c"} {
		if err := s.PutMember(t.Context(), Member{ID: id, Name: id, Address: "host:1"}, true); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.PutLiveness(t.Context(), 0, map[string]string{"a": "1", "b": "1", "c": "1"}, ""); err != nil {
		t.Fatal(err)
	}
	return s
}

func voters(nodes ...string) (copies []Copy) {
	for _, node := range nodes {
		copies = append(copies, Copy{Node: node, Voter: true})
	}
	return copies
}

func TestHomeLifeCycle(t *testing.T) {
	s, all := openWithMembers(t), voters("a", "b", "c")
	for _, step := range []struct {
		name     string
		put      Home
		err      error
		up       string // the homes that are up afterwards
		host     string // of the home a
		newEpoch bool
	}{
		{"replicated", Home{ID: "a", Owner: "a", Host: "a", Term: 2, Copies: all}, nil, "a b c", "a", false},
		{"lower term", Home{ID: "a", Owner: "a", Host: "a", Term: 1, Copies: all}, ErrExists, "a b c", "a", false},
		{"no copies", Home{ID: "a", Owner: "a", Host: "a", Term: 2}, ErrInvalid, "a b c", "a", false},
		{"owner is no member", Home{ID: "x", Owner: "x", Host: "x", Copies: all}, ErrNotFound, "a b c", "a", false},
		{"adopted", Home{ID: "a", Owner: "a", Host: "b", Term: 3, Copies: all, Adopted: true}, nil, "b c", "", true},
		{"adoption is final", Home{ID: "a", Owner: "a", Host: "a", Term: 4, Copies: all}, ErrExists, "b c", "", false},
		{"guest serves", Home{ID: "a", Owner: "a", Host: "b", Term: 3, Copies: all, Adopted: true, Boot: "1"}, nil, "a b c", "b", true},
		{"guest of an earlier process", Home{ID: "a", Owner: "a", Host: "c", Term: 4, Copies: all, Adopted: true, Boot: "0"}, nil, "b c", "c", true},
		{"retired", Home{ID: "a", Owner: "a", Host: "c", Term: 4, Copies: all, Adopted: true, Retired: true}, nil, "b c", "", false},
		{"retirement is final", Home{ID: "a", Owner: "a", Host: "b", Term: 5, Copies: all, Adopted: true}, ErrExists, "b c", "", false},
		{"new home", Home{ID: "a2", Owner: "a", Host: "a", Copies: all}, nil, "a2 b c", "", true},
		{"a deleted row does not return", Home{ID: "a", Owner: "a", Host: "b", Term: 5, Copies: all, Adopted: true}, ErrNotFound, "a2 b c", "", false},
		{"a new home displaces the old one", Home{ID: "a3", Owner: "a", Host: "a", Copies: voters("a")}, nil, "a3 b c", "", true},
	} {
		before := s.View().HomeLiveness().Epoch
		if err := s.PutHome(t.Context(), step.put); !errors.Is(err, step.err) {
			t.Fatalf("%s: got %v, want %v", step.name, err, step.err)
		}
		l := s.View().HomeLiveness()
		up := strings.Join(slices.Sorted(maps.Keys(l.Up)), " ")
		if host := s.View().HostOf("a"); up != step.up || host != step.host || (l.Epoch > before) != step.newEpoch {
			t.Fatalf("%s: up %q, host %q, epoch %d after %d; want %q, %q, new epoch %v", step.name, up, host, l.Epoch, before, step.up, step.host, step.newEpoch)
		}
		if life, isUp := l.Up["a"]; isUp && life.Guest != (step.host == "b") {
			t.Fatalf("%s: got the incarnation %+v on the host %s", step.name, life, step.host)
		}
	}
	if h, _ := s.View().Home("a2"); !h.Adopted || h.Retired || h.Host != "" {
		t.Errorf("the displaced home is %+v, want one that awaits adoption", h)
	}
}

func TestHomeOutlivesItsOwner(t *testing.T) {
	s := openWithMembers(t)
	for _, h := range []Home{{ID: "a", Owner: "a", Host: "a", Copies: voters("a", "b", "c")}, {ID: "b", Owner: "b", Host: "b", Copies: voters("b")}} {
		if err := s.PutHome(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		removed string
		rows    int
	}{{"a", 2}, {"b", 1}, {"c", 0}} {
		if err := s.DropRow(t.Context(), step.removed); err != nil {
			t.Fatal(err)
		}
		if rows := s.View().Homes(); len(rows) != step.rows || slices.Contains(s.HomeIDs(), "a") != (step.rows > 0) {
			t.Fatalf("without %s: got the rows %+v and the homes %v, want %d rows", step.removed, rows, s.HomeIDs(), step.rows)
		}
		var b bytes.Buffer
		w := newStreamWriter(&b)
		s.fsm.view().write(w)
		if err := w.end(); err != nil {
			t.Fatal(err)
		}
		if restored, _, err := readStream(&b); err != nil || !reflect.DeepEqual(restored.homes, s.fsm.view().homes) {
			t.Fatalf("without %s: a snapshot does not preserve the table: %v", step.removed, err)
		}
	}
}

// TestDelayedWriteDoesNotReviveHome applies a write that an owner sent before a partition, after its home is gone.
func TestDelayedWriteDoesNotReviveHome(t *testing.T) {
	s, all := openWithMembers(t), voters("a", "b", "c")
	old := Home{ID: "a", Owner: "a", Host: "a", Term: 2, Copies: all}
	for _, h := range []Home{
		old,
		{ID: "a", Owner: "a", Host: "b", Term: 3, Copies: all, Adopted: true, Retired: true},
		{ID: "a2", Owner: "a", Host: "a", Copies: all},
	} {
		if err := s.PutHome(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.do(t.Context(), cmdPutHome, putHome{old, maxHomes, new("a")}); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v, want %v", err, ErrNotFound)
	}
	if homes := s.View().Homes(); len(homes) != 1 || homes[0].ID != "a2" || homes[0].Adopted {
		t.Errorf("got the homes %+v, want only the new one", homes)
	}
}
