package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestInterruptedChangeOfSettingsIsWhole(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	ctx, node := t.Context(), s.NodeID()
	for written := range 4 {
		testkit.Must(t, s.SetConfig(ctx, node, "server", "old"))
		from, to := s.View().Settings(node), s.View().Settings(node)
		to.Set(Cluster, "server", fmt.Sprint("host", written))
		to.Set(Cluster, "password", fmt.Sprint("secret", written))
		steps := stepsBetween(from, to)
		intent, err := json.Marshal(steps)
		testkit.Must(t, err)
		testkit.Must(t, s.SetConfig(ctx, intentScope, intentKey, string(intent)))
		for _, step := range steps[:written] {
			testkit.Must(t, s.writeStep(ctx, string(intent), step, acceptAny))
		}
		if got := s.View().Settings(node); !reflect.DeepEqual(got, to) {
			t.Errorf("after %d steps: got %v, want %v", written, got, to)
		}

		next := s.View().Settings(node)
		next.Set(Cluster, "server", "later")
		testkit.Must(t, s.ChangeSettings(ctx, to, next))
		if err := s.writeStep(ctx, string(intent), steps[1], acceptAny); !errors.Is(err, errOtherIntent) {
			t.Errorf("a late step of the first change got %v, want %v", err, errOtherIntent)
		}
		if v := s.View(); v.intent() != "" || !maps.Equal(v.Config(Cluster), next[Cluster].Values) || len(v.Config(node)) > 0 {
			t.Errorf("after the next change, the tables have %v and %v, want only %v", v.Config(Cluster), v.Config(node), next[Cluster].Values)
		}
	}
}
