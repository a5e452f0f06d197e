package raftstore

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// appendDuringChange appends "b" to the key k, while another writer sets it to "a" once. It returns the values that it has read.
func appendDuringChange(t *testing.T, s *Store) (seen []string) {
	t.Helper()
	read := func(v View) string { return v.Config(Cluster)["k"] }
	testkit.Must(t, Update(t.Context(), s, read, func(ctx context.Context, old string) error {
		if seen = append(seen, old); len(seen) == 1 {
			testkit.Must(t, s.SetConfig(t.Context(), Cluster, "k", "a"))
		}
		return s.SetConfig(ctx, Cluster, "k", old+"b")
	}))
	return append(seen, read(s.View()))
}

func TestUpdateRepeatsAfterAChange(t *testing.T) {
	s := open(t, Options{})
	if got, want := appendDuringChange(t, s), []string{"", "a", "ab"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	rule, calls := Row(View.Rule, "missing"), 0
	err := Update(t.Context(), s, rule, func(context.Context, *Rule) error {
		if calls++; calls > 1 {
			t.Fatal("a write that has failed was repeated")
		}
		return errChanged
	})
	if !errors.Is(err, errChanged) || rule(s.View()) != nil {
		t.Errorf("got %v, want the error of the write", err)
	}
	found := Row(func(View, string) (int, bool) { return 7, true }, "")(s.View())
	if found == nil || *found != 7 {
		t.Errorf("got %v, want the row", found)
	}
}

// An upgrade must not keep an operator from changing a record.
func TestUpdateIsUnconditionalWithOlderMembers(t *testing.T) {
	if got, want := appendDuringChange(t, newWires().three(t)[0]), []string{"", "b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
