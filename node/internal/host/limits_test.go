package host

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestMemoryLimit reads control groups of both versions, each within its parent.
func TestMemoryLimit(t *testing.T) {
	for _, tc := range []struct {
		name        string
		own, parent map[string]string
		limit, used uint64
	}{
		{"none", map[string]string{"memory.max": "max", "memory.high": "max", "memory.current": "5"}, nil, 0, 0},
		{"max", map[string]string{"memory.max": "1000", "memory.high": "max", "memory.current": "500"}, nil, 1000, 500},
		{"high below max", map[string]string{"memory.max": "1000", "memory.high": "800", "memory.current": "500"}, nil, 800, 500},
		{"high alone", map[string]string{"memory.max": "max", "memory.high": "800", "memory.current": "500", "memory.stat": "anon 1\ninactive_file 100\n"}, nil, 800, 400},
		{"less for the parent", map[string]string{"memory.max": "1000", "memory.current": "500"}, map[string]string{"memory.high": "900", "memory.current": "700"}, 900, 700},
		{"version 1", map[string]string{"memory.limit_in_bytes": "1000", "memory.usage_in_bytes": "300"}, map[string]string{"memory.limit_in_bytes": "9223372036854771712"}, 1000, 300},
		{"version 1, limited by a visible parent", map[string]string{"memory.limit_in_bytes": "9223372036854771712", "memory.usage_in_bytes": "300", "memory.stat": "hierarchical_memory_limit 900"},
			map[string]string{"memory.limit_in_bytes": "900", "memory.usage_in_bytes": "700", "memory.stat": "inactive_file 0\ntotal_inactive_file 100"}, 900, 600},
		{"version 1, limited by a hidden parent", map[string]string{"memory.limit_in_bytes": "9223372036854771712", "memory.usage_in_bytes": "300", "memory.stat": "hierarchical_memory_limit 900"}, nil, 900, 300},
	} {
		own, parent := t.TempDir(), t.TempDir()
		for dir, files := range map[string]map[string]string{own: tc.own, parent: tc.parent} {
			for name, text := range files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		limit, file := memoryLimit([]string{own, parent})
		if used := memoryUsed(file); limit != tc.limit || used != tc.used {
			t.Errorf("%s: got %d, %d in use; want %d, %d", tc.name, limit, used, tc.limit, tc.used)
		}
	}
}

func TestAddressSpaceLimitsMemory(t *testing.T) {
	for _, c := range []struct {
		bits        int
		limit, want uint64
	}{{64, 0, 0}, {64, 8 << 30, 8 << 30}, {32, 0, 2 << 30}, {32, 8 << 30, 2 << 30}, {32, 1 << 30, 1 << 30}} {
		if got := addressSpace(c.bits, c.limit); got != c.want {
			t.Errorf("%d bits with the limit %d: got %d, want %d", c.bits, c.limit, got, c.want)
		}
	}
}

// TestProcessorLoad keeps a processor busy without a garbage collection: the load is seen all the same.
func TestProcessorLoad(t *testing.T) {
	processor := CPUGauge()
	if busy, _ := cpuTimes(); busy == 0 {
		t.Fatal("the load of the processors is unknown here")
	}
	processor()
	for deadline := time.Now().Add(testkit.Timeout); ; {
		for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); {
		}
		if share, ok := processor(); ok && share > 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("no load")
		}
	}
}
