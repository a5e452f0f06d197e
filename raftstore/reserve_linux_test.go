package raftstore

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The log owns the disk blocks for its next entries, also after it has grown.
func TestLogKeepsItsReserve(t *testing.T) {
	s := open(t, Options{})
	for i := range 5 {
		var st syscall.Stat_t
		testkit.Must(t, syscall.Stat(filepath.Join(s.raftDir(), logFile), &st))
		if st.Blocks*512 < st.Size+logReserve && allocate(s.run.Load().disk.file, 1) == nil { // some file systems cannot allocate
			t.Fatalf("the log has %d bytes, and owns %d", st.Size, st.Blocks*512)
		}
		testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: fmt.Sprint(i, strings.Repeat("x", 60<<10))}))
	}
}
