package admin

import (
	"runtime"
	"runtime/metrics"

	"github.com/prometheus/procfs"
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
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if l, err := fs.LoadAvg(); err == nil {
			load = [3]float64{l.Load1, l.Load5, l.Load15}
		}
	}
	return load
}
