package node

import (
	"runtime/debug"
	"testing"
)

func TestOverlappingStartsRestoreGCPercent(t *testing.T) {
	const percent = 123
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	first, second := pauseCollections(), pauseCollections()
	first()
	second()
	if got := debug.SetGCPercent(percent); got != percent {
		t.Errorf("GOGC is %d, want %d", got, percent)
	}
}
