package auditlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestAuditEntriesSurviveWithoutRaft(t *testing.T) {
	c := admintest.New(t, "n").Cluster
	dir := t.TempDir()
	file := filepath.Join(dir, "pending")
	start := func() (*Log, *raftstore.Store) {
		store, err := raftstore.Open(raftstore.Options{Dir: dir})
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, store.Close()) })
		c.Store = store
		return New(c, file), store
	}
	finish := func(l *Log, action string) {
		e := l.Begin(t.Context(), Entry{Action: action}, false)
		e.Result = OK
		l.Finish(t.Context(), e)
	}
	l, store := start()
	l.Begin(t.Context(), Entry{Action: "interrupted"}, false)
	finish(l, "replicated")
	testkit.Must(t, store.Close())
	finish(l, "pending")

	l, _ = start()
	testkit.Must(t, l.commit(t.Context()))
	var got []string
	for e := range l.All(Filter{After: new(int64(0))}) {
		got = append(got, e.Action+":"+e.Result)
	}
	slices.Sort(got)
	if want := []string{"interrupted:", "pending:ok", "replicated:ok"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("the file of pending entries still exists: %v", err)
	}
}

// A request can outlast the shutdown of its node, and the data directory may have a new owner by then.
func TestStoppedLogWritesNoFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pending")
	c := admintest.New(t, "n").Cluster
	l := New(c, file)
	e := l.Begin(t.Context(), Entry{Action: "slow"}, false)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	l.Run(stopped)
	if kept := New(c, file).pending; len(kept) != 1 {
		t.Errorf("the next start finds %v, want the action without its result", kept)
	}
	testkit.Must(t, errors.Join(c.Store.Close(), os.Remove(file)))
	l.Finish(t.Context(), e)
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("the file was written again: %v", err)
	}
}

func TestRepeatsAreBoundedAndCounted(t *testing.T) {
	var r repeats
	const requests = 100_000
	entries := 0
	for i := range requests {
		if r.add(Entry{Actor: fmt.Sprint(i % 7000), Address: fmt.Sprint(i % 1000), Result: Denied}) {
			entries++
		}
	}
	if !r.add(Entry{Actor: "ann", Result: OK}) {
		t.Error("failed logins suppress a successful one")
	}
	summaries, counted := r.summaries(), entries
	for _, e := range summaries {
		counted += e.Count
	}
	if entries != maxDenied || len(summaries) > maxDenied+maxOverflow+1 || counted != requests {
		t.Errorf("got %d entries and %d summaries for %d of %d requests", entries, len(summaries), counted, requests)
	}
}

func FuzzParseAuditFile(f *testing.F) {
	f.Add([]byte("\n{\"id\":\"a\"}\n{\"id\":\"a\",\"result\":\"ok\",\"after\":[1]}\n{\"id\":"))
	f.Fuzz(func(t *testing.T, text []byte) {
		entries, _ := parseAuditFile(text)
		again, _ := parseAuditFile(appendLine(text, Entry{ID: "after a torn write"}))
		if !slices.ContainsFunc(again, func(e Entry) bool { return e.ID == "after a torn write" }) || len(again) < len(entries) {
			t.Errorf("%q hides the next entry", text)
		}
	})
}

func TestDeniedRequestsKeepTheirActor(t *testing.T) {
	var r repeats
	for i := range 2 * maxDeniedSource {
		r.add(Entry{ActorKind: "user", Actor: "ann", Address: "a", Target: fmt.Sprint(i), Result: Denied})
	}
	if !r.add(Entry{ActorKind: "api_key", Actor: "k", Address: "a", Result: Denied}) {
		t.Error("one user hides the denied request of a key at the same address")
	}
	if got := r.summaries(); len(got) != 1 || got[0].Actor != "ann" || got[0].Count != maxDeniedSource {
		t.Errorf("got the summaries %+v", got)
	}
}
