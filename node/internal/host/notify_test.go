package host

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// heard is a supervisor that counts how often it is asked to wait.
type heard struct {
	net.Conn
	extended int
}

func (h *heard) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "EXTEND_TIMEOUT_USEC=60000000\n") {
		h.extended++
	}
	return len(b), nil
}

// TestStartIsWaitedFor has a supervisor wait for a start that reads for an hour, and not for one that hangs.
func TestStartIsWaitedFor(t *testing.T) {
	for _, tc := range []struct {
		name  string
		share time.Duration // of a processor, one part of so many
		want  int
	}{{"works", 2, 1 + int(time.Hour/extendEvery)}, {"hangs", 1000, 1}} {
		t.Run(tc.name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				h, begin := &heard{}, time.Now()
				end := (&Notifier{h}).Starting(func() time.Duration { return time.Since(begin) / tc.share })
				time.Sleep(time.Hour + time.Second)
				end()
				if h.extended != tc.want {
					t.Errorf("it was asked %d times to wait, want %d", h.extended, tc.want)
				}
			})
		})
	}
}
