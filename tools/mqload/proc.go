//go:build linux

package main

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

func selfCPU() time.Duration {
	var ru syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &ru); err != nil {
		return 0
	}
	return time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
}

// An rssWatch samples the total resident memory of some processes and records the peak.
type rssWatch struct {
	mu   sync.Mutex
	peak int64
	stop chan struct{}
	done chan struct{}
}

func watchRSS(pids []int) *rssWatch {
	w := &rssWatch{stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(w.done)
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for {
			w.sample(pids)
			select {
			case <-tick.C:
			case <-w.stop:
				w.sample(pids)
				return
			}
		}
	}()
	return w
}

func (w *rssWatch) sample(pids []int) {
	var total int64
	for _, pid := range pids {
		kb, err := proc.RSS(pid)
		if err != nil {
			return
		}
		total += kb
	}
	w.mu.Lock()
	w.peak = max(w.peak, total)
	w.mu.Unlock()
}

// end stops the watch and returns the peak in KiB.
func (w *rssWatch) end() int64 {
	close(w.stop)
	<-w.done
	return w.peak
}

// machineBusy returns the total busy time of all CPUs.
func machineBusy() time.Duration {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	line, _, _ := strings.Cut(string(stat), "\n")
	var busy int64
	for i, f := range strings.Fields(line)[1:] {
		// The fields are user, nice, system, idle, iowait, irq, softirq and steal. Guest time follows, but is already
		// included in user time.
		if n, err := strconv.ParseInt(f, 10, 64); err == nil && i < 8 && i != 3 && i != 4 {
			busy += n
		}
	}
	return time.Duration(busy) * proc.Tick
}

// waitQuiet waits until the machine is nearly idle, or until limit has passed.
func waitQuiet(limit time.Duration) {
	const interval = 400 * time.Millisecond
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		before := machineBusy()
		time.Sleep(interval)
		if machineBusy()-before < interval/10 {
			return
		}
	}
}
