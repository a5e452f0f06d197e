package raftstore

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestLargeCommandsShortenTheLog(t *testing.T) {
	s := open(t, Options{})
	for i := range compactTrailing {
		testkit.Must(t, s.SetConfig(t.Context(), Cluster, fmt.Sprint("k", i), "v"))
	}
	s.fsm.logBytes.Store(compactStep - 1)
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "last", "v"))
	testkit.Eventually(t, "the log has been shortened", func() bool {
		first, _ := s.run.Load().logs.FirstIndex()
		return first > 1
	})
	if got := len(reopen(t, s).View().Config(Cluster)); got != compactTrailing+1 {
		t.Errorf("got %d values after a restart, want %d", got, compactTrailing+1)
	}
}
