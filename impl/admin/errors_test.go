package admin

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestFullDiskIsNotBlamedOnTheLeader(t *testing.T) {
	err := StoreError(fmt.Errorf("%w: %w: no space left on device", raftstore.ErrNoLeader, raftstore.ErrDisk))
	if e, ok := errors.AsType[*Error](err); !ok || e.Kind != Retryable || !strings.Contains(e.Message, "no space left") {
		t.Errorf("got %#v, want a retryable error that names the disk", err)
	}
}

func TestQuorumErrorNamesItsCauseOnce(t *testing.T) {
	if got := StoreError(raftstore.ErrNoLeader).Error(); got != "the cluster has no leader" {
		t.Errorf("got %q", got)
	}
}
