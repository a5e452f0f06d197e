package cli

import (
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSecondSignal(t *testing.T) {
	for _, c := range []struct {
		name  string
		after []time.Duration // of further signals, each since the one before
		want  []string
	}{
		{"one", nil, []string{"stop"}},
		{"timeout(1): to the process and to its group", []time.Duration{50 * time.Microsecond}, []string{"stop"}},
		{"the same on a busy machine", []time.Duration{100 * time.Millisecond}, []string{"stop"}},
		{"somebody is in a hurry", []time.Duration{time.Second}, []string{"stop", "force"}},
		{"and was before", []time.Duration{time.Millisecond, time.Second}, []string{"stop", "force"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				var got []string
				signals := make(chan os.Signal, 4)
				go handleSignals(signals, func() { got = append(got, "stop") }, nil, func() { got = append(got, "force") })
				signals <- syscall.SIGTERM
				for _, after := range c.after {
					synctest.Wait()
					time.Sleep(after)
					signals <- syscall.SIGTERM
				}
				close(signals)
				synctest.Wait()
				if !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}
