package host

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func loadSettings(settings map[string]string) (*config.Config, error) {
	table, err := config.NewTable(config.Core(), Keys)
	if err != nil {
		return nil, err
	}
	return config.Load(table, config.LoadOptions{Set: testkit.Pairs(settings)})
}

func TestMonitor(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		e, err := engine.New(engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := loadSettings(map[string]string{"os_mon.cpu_check_interval": "10s"})
		if err != nil {
			t.Fatal(err)
		}
		var processor, memory, process, connections atomic.Int64 // percent
		known := func(f *atomic.Int64) func() (float64, bool) {
			return func() (float64, bool) { return float64(f.Load()) / 100, true }
		}
		m := NewMonitor(e.Alarms(), Gauges{known(&processor), known(&memory), known(&process), known(&connections)}, cfg)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); m.Run(ctx, new(periodic.Scheduler)) }()
		synctest.Wait() // it has begun
		standing := func() (ids []string) {
			for _, a := range e.Alarms().List() {
				ids = append(ids, a.ID)
			}
			return ids
		}
		raised := func(after time.Duration) []string {
			synctest.Sleep(after)
			return standing()
		}
		for _, c := range []struct {
			name                                    string
			processor, memory, process, connections int64
			after                                   time.Duration
			want                                    string
		}{
			{"quiet", 10, 10, 10, 10, 2 * time.Minute, "[]"},
			{"processors busy", 90, 10, 10, 10, 11 * time.Second, "[cpu_high_watermark]"},
			{"between the marks", 70, 10, 10, 10, 11 * time.Second, "[cpu_high_watermark]"},
			{"below the low one", 50, 10, 10, 10, 11 * time.Second, "[]"},
			{"memory short", 10, 71, 10, 10, 61 * time.Second, "[system_memory_high_watermark]"},
			{"memory of the process", 10, 10, 81, 10, 61 * time.Second, "[process_memory_high_watermark]"},
			{"connections", 10, 10, 10, 81, 61 * time.Second, "[too_many_processes]"},
			{"connections between the marks", 10, 10, 10, 61, 61 * time.Second, "[too_many_processes]"},
			{"quiet again", 10, 10, 10, 10, 61 * time.Second, "[]"},
		} {
			processor.Store(c.processor)
			memory.Store(c.memory)
			process.Store(c.process)
			connections.Store(c.connections)
			if got := fmt.Sprint(raised(c.after)); got != c.want {
				t.Errorf("%s: got %s, want %s", c.name, got, c.want)
			}
		}
		// A lower mark judges the last reading before configure returns.
		processor.Store(50)
		raised(11 * time.Second)
		next, err := loadSettings(map[string]string{"os_mon.cpu_high_watermark": "40%", "os_mon.cpu_low_watermark": "30%"})
		if err != nil {
			t.Fatal(err)
		}
		m.Configure(next)
		if got := fmt.Sprint(standing()); got != "[cpu_high_watermark]" {
			t.Errorf("lower mark: got %s, want the alarm", got)
		}
		cancel()
		<-done
	})
}

func TestMachineGauges(t *testing.T) {
	l := ReadLimits()
	if l.Cores <= 0 {
		t.Errorf("got %v cores", l.Cores)
	}
	g := MachineGauges(func() int { return 50 }, func() int { return 100 })
	g.CPU()
	for name, f := range map[string]func() (float64, bool){"processor": g.CPU, "memory": g.Memory, "process": g.Process} {
		if share, ok := f(); ok && (share < 0 || share > 1) {
			t.Errorf("%s: got a share of %v", name, share)
		}
	}
	if share, ok := g.Connections(); !ok || share != 0.5 {
		t.Errorf("connections: got %v %v, want 0.5", share, ok)
	}
}
