package engine_test

import (
	"runtime/debug"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// Some tests hold a gigabyte of messages. The race detector needs a multiple of the heap, including its garbage.
	if testkit.Race {
		debug.SetMemoryLimit(1 << 30)
	}
	goleak.VerifyTestMain(m)
}
