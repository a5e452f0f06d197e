package admin

import (
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
)

// processStats is a snapshot of the resource usage of the process and its machine.
type processStats struct {
	memoryTotal, memoryUsed int64
	tasks                   int
	maxFiles                int64
	load                    [3]float64
}

func readProcessStats() processStats {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	total := value(0) - value(1)
	return processStats{
		memoryTotal: total,
		memoryUsed:  total - value(2) - value(3),
		tasks:       runtime.NumGoroutine(),
		maxFiles:    maxFiles(),
		load:        readLoad(),
	}
}

// readLoad returns the load averages, or zeros on systems without /proc/loadavg.
func readLoad() (load [3]float64) {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return load
	}
	fields := strings.Fields(string(text))
	for i := range min(len(fields), len(load)) {
		load[i], _ = strconv.ParseFloat(fields[i], 64) // the kernel always writes valid numbers
	}
	return load
}
