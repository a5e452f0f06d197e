//go:build linux

// Package proc reads the CPU time and memory usage of a process from the kernel, for the tools that benchmark brokers.
package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

// Usage is the CPU time that a process has used so far, and its current memory usage.
type Usage struct {
	CPU       time.Duration // exact
	User, Sys time.Duration // in steps of Tick
	RSSKB     int64         // resident memory, KiB
}

// Tick is the resolution of the CPU times in /proc.
const Tick = 10 * time.Millisecond // USER_HZ is 100 on every Linux Go runs on

// Read reads the process's CPU clock, /proc/PID/stat and /proc/PID/status. It returns the zero Usage if pid is 0.
func Read(pid int) (u Usage, err error) {
	if pid == 0 {
		return Usage{}, nil
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Usage{}, err
	}
	// The command name, in parentheses, may hold anything; fields follow it.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 13 {
		return Usage{}, fmt.Errorf("/proc/%d/stat: too short", pid)
	}
	ticks := func(s string) time.Duration {
		n, _ := strconv.ParseInt(s, 10, 64)
		return time.Duration(n) * Tick
	}
	u.User, u.Sys = ticks(fields[11]), ticks(fields[12])
	if u.CPU, err = cpuClock(pid); err != nil {
		return Usage{}, err
	}
	u.RSSKB, err = RSS(pid)
	return u, err
}

// cpuClock reads the CPU clock of another process. /proc/PID/stat counts in
// steps of 10 ms, a tenth of what a broker uses in a second of light load.
func cpuClock(pid int) (time.Duration, error) {
	const sched = 2                          // CPUCLOCK_SCHED: all threads, in nanoseconds
	clock := uintptr(int32(^pid<<3) | sched) // see clock_getcpuclockid(3)
	var ts syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		return 0, fmt.Errorf("CPU clock of process %d: %w", pid, errno)
	}
	return time.Duration(ts.Nano()), nil
}

// RSS returns the resident memory of a process, in KiB.
func RSS(pid int) (int64, error) { return statusField(pid, "VmRSS") }

// Anonymous returns the part of the resident memory that no file backs, in KiB. The kernel can reclaim the rest.
func Anonymous(pid int) (int64, error) { return statusField(pid, "RssAnon") }

// Wakeups returns how often the threads of a process have slept and been woken. Other load does not add to that, as it does to preemptions.
func Wakeups(pid int) (sum int64, err error) {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		n, _ := readField(fmt.Sprintf("/proc/%d/task/%s/status", pid, thread.Name()), "voluntary_ctxt_switches") // the thread may have ended
		sum += n
	}
	return sum, err
}

// Written returns the bytes that a process has caused to be written to a disk.
func Written(pid int) (int64, error) {
	return readField(fmt.Sprintf("/proc/%d/io", pid), "write_bytes")
}

func statusField(pid int, name string) (int64, error) {
	return readField(fmt.Sprintf("/proc/%d/status", pid), name)
}

func readField(path, name string) (int64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, name+":"); ok {
			return strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
		}
	}
	return 0, fmt.Errorf("%s: no %s (is it a zombie?)", path, name)
}
