package operations

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // nodes allocate much at each start, and keep little
	// Some commands catch signals. The runtime sets that up once, which must not happen in a bubble.
	_, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	stop()
	m.Run()
}
