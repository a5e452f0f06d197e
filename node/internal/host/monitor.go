package host

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Keys are the monitor's configuration keys that the core table does not have.
var Keys = []config.Key{{
	Name: "os_mon.procmem_high_watermark", Type: config.Percent, Default: "80%", Hot: true, App: "emqx",
	Doc: "Share of the machine's or container's memory that this process may use before the alarm process_memory_high_watermark is raised.",
}}

// A Gauge returns the used share of a resource, from 0 to 1. ok is false if the share is unknown.
type Gauge func() (share float64, ok bool)

// Gauges are the inputs of a [Monitor].
type Gauges struct {
	CPU         Gauge // CPU load since the previous call
	Memory      Gauge // memory in use on the machine or in the container
	Process     Gauge // the share of that memory that this process uses
	Connections Gauge // connections, relative to what the file descriptor limit allows
}

// A Monitor samples gauges and raises and clears an alarm for each.
type Monitor struct {
	alarms       *engine.Alarms
	gauges       Gauges
	reconfigured chan struct{} // capacity 1; the intervals may have changed

	mu     sync.Mutex
	cfg    *config.Config
	checks []*check // empty until Run
}

// check is one gauge with its alarm rule and its latest sample.
type check struct {
	intervalKey string
	read        Gauge
	evaluate    func(cfg *config.Config, share float64)

	sampled time.Time
	share   float64
	known   bool
}

// NewMonitor returns a monitor. It samples nothing until [Monitor.Run] is called.
func NewMonitor(alarms *engine.Alarms, g Gauges, cfg *config.Config) *Monitor {
	return &Monitor{alarms: alarms, gauges: g, reconfigured: make(chan struct{}, 1), cfg: cfg}
}

// Configure sets the watermarks and intervals, and evaluates the latest samples against the new watermarks.
func (m *Monitor) Configure(cfg *config.Config) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cfg = cfg
	for _, c := range m.checks {
		if c.known {
			c.evaluate(cfg, c.share)
		}
	}
	select {
	case m.reconfigured <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// Run samples each gauge at its interval until ctx ends.
func (m *Monitor) Run(ctx context.Context, scheduler *periodic.Scheduler) {
	g := m.gauges
	g.CPU() // starts the first measurement period
	start := time.Now()
	m.mu.Lock()
	m.checks = []*check{
		{intervalKey: "os_mon.cpu_check_interval", read: g.CPU, evaluate: m.checkCPU, sampled: start},
		{intervalKey: "os_mon.mem_check_interval", read: g.Memory, evaluate: m.checkMemory, sampled: start},
		{intervalKey: "os_mon.mem_check_interval", read: g.Process, evaluate: m.checkProcess, sampled: start},
		{intervalKey: "vm_mon.check_interval", read: g.Connections, evaluate: m.checkConnections, sampled: start},
	}
	m.mu.Unlock()
	for {
		var due <-chan time.Time
		var poll <-chan struct{}
		if wait := m.sampleDue(); scheduler.IsResting() {
			poll = scheduler.Next(time.Second)
		} else {
			due = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.reconfigured:
		case <-due:
		case <-poll:
		}
	}
}

// sampleDue runs the checks that are due and returns the time until the next one.
func (m *Monitor) sampleDue() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	next := now.Add(time.Hour)
	for _, c := range m.checks {
		interval := m.cfg.Duration(c.intervalKey)
		if now.Sub(c.sampled) >= interval-interval/100 { // a poll must not miss a check by its jitter
			if c.share, c.known = c.read(); c.known {
				c.evaluate(m.cfg, c.share)
			}
			c.sampled = now
		}
		if due := c.sampled.Add(interval); due.Before(next) {
			next = due
		}
	}
	return next.Sub(now)
}

func (m *Monitor) checkCPU(cfg *config.Config, share float64) {
	m.updateAlarm(alarm.CPUHighWatermark, "CPU usage", share,
		cfg.Float("os_mon.cpu_high_watermark"), cfg.Float("os_mon.cpu_low_watermark"))
}

func (m *Monitor) checkMemory(cfg *config.Config, share float64) {
	mark := cfg.Float("os_mon.sysmem_high_watermark")
	m.updateAlarm(alarm.SystemMemoryHighWatermark, "system memory usage", share, mark, mark)
}

func (m *Monitor) checkProcess(cfg *config.Config, share float64) {
	mark := cfg.Float("os_mon.procmem_high_watermark")
	m.updateAlarm(alarm.ProcessMemoryHighWatermark, "the broker's share of memory", share, mark, mark)
}

func (m *Monitor) checkConnections(cfg *config.Config, share float64) {
	m.updateAlarm(alarm.TooManyProcesses, "file descriptor usage by connections", share,
		cfg.Float("vm_mon.process_high_watermark"), cfg.Float("vm_mon.process_low_watermark"))
}

// updateAlarm raises an alarm above the high watermark and clears it below the low one. In between, it is unchanged.
func (m *Monitor) updateAlarm(d *alarm.Definition, what string, share, high, low float64) {
	switch {
	case share > high:
		m.alarms.Raise(d.New(fmt.Sprintf("%s is %.0f%%, above the threshold of %.0f%%", what, share*100, high*100)))
	case share < low || share <= high && low == high:
		m.alarms.Clear(d.ID())
	}
}

// MachineGauges returns the gauges of this machine, or of the container if it has limits.
func MachineGauges(connections, maxConnections func() int) Gauges {
	return Gauges{
		CPU: CPUGauge(),
		Memory: func() (float64, bool) {
			used, total := machineMemoryUsed(), machineMemory()
			if limit, file := memoryLimit(cgroupRoots("memory")); limit > 0 && limit == lowest(limit, total) {
				used, total = memoryUsed(file), limit
			}
			return float64(used) / float64(max(total, 1)), total > 0 && used > 0
		},
		Process: func() (float64, bool) {
			used, limit := ProcessMemory(), lowest(machineMemory(), processMemoryLimit())
			return float64(used) / float64(max(limit, 1)), limit > 0 && used > 0
		},
		Connections: func() (float64, bool) {
			n := maxConnections()
			return float64(connections()) / float64(max(n, 1)), n > 0
		},
	}
}

// CPUGauge returns a gauge of the CPU load since its previous call, so each consumer needs its own. Under a CPU
// quota it measures this process against the quota, because the machine's counters include other containers.
func CPUGauge() Gauge {
	var lastUsed time.Duration
	var lastAt time.Time
	var lastBusy, lastTotal float64
	return func() (share float64, ok bool) {
		now, used := time.Now(), ProcessCPUTime()
		busy, total := cpuTimes()
		if quota := cores(); quota < float64(runtime.NumCPU()) {
			if ok = !lastAt.IsZero() && now.After(lastAt) && used > 0; ok {
				// A quota is enforced on average, so a short period can exceed it.
				share = min((used-lastUsed).Seconds()/(now.Sub(lastAt).Seconds()*quota), 1)
			}
		} else if ok = lastTotal > 0 && total > lastTotal; ok {
			share = min((busy-lastBusy)/(total-lastTotal), 1) // rounding can exceed 1
		}
		lastUsed, lastAt, lastBusy, lastTotal = used, now, busy, total
		return share, ok
	}
}
