package cluster

import (
	"math"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestGuestProgress(t *testing.T) {
	progress, now := guestProgress{least: math.MaxInt}, time.Now()
	for _, step := range []struct {
		name    string
		status  engine.GuestStatus
		stalled time.Duration
	}{
		{"start", engine.GuestStatus{Sessions: 2}, 0},
		{"no change", engine.GuestStatus{Sessions: 2}, time.Second},
		{"a session moves and leaves its pages", engine.GuestStatus{Sessions: 1, Messages: 9000}, 0},
		{"pages are copied", engine.GuestStatus{Sessions: 1, Messages: 8000}, 0},
		{"messages arrive", engine.GuestStatus{Sessions: 1, Messages: 8100}, time.Second},
		{"only those leave", engine.GuestStatus{Sessions: 1, Messages: 8000}, 2 * time.Second},
	} {
		now = now.Add(time.Second)
		if got := progress.update(step.status, now); got != step.stalled {
			t.Errorf("%s: stalled for %v, want %v", step.name, got, step.stalled)
		}
	}
}
