package operations

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // nodes allocate much at each start, and keep little
	m.Run()
}
