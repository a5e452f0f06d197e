package host

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// raiseDescriptors raises the soft limit on open files to the hard limit and returns the resulting limit.
func raiseDescriptors() uint64 {
	var r syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r) != nil {
		return 0
	}
	if r.Cur < r.Max {
		raised := syscall.Rlimit{Cur: r.Max, Max: r.Max}
		if syscall.Setrlimit(syscall.RLIMIT_NOFILE, &raised) == nil {
			r.Cur = r.Max
		}
	}
	return r.Cur
}

// addressSpaceLimit returns the memory that the process can use under RLIMIT_AS and RLIMIT_DATA, or 0 if neither is set.
func addressSpaceLimit() uint64 {
	return lowest(usableUnder(syscall.RLIMIT_AS, unusableAddresses), usableUnder(syscall.RLIMIT_DATA, unusableData))
}

// usableUnder returns a resource limit without its unusable part, or 0 if the limit is not set.
func usableUnder(resource int, unusable func() uint64) uint64 {
	var r syscall.Rlimit
	if syscall.Getrlimit(resource, &r) != nil || r.Cur >= 1<<60 {
		return 0
	}
	const least = 32 << 20 // a node cannot work with less
	return max(r.Cur, unusable()+least) - unusable()
}

// The mappings that the program and the Go runtime have made without using them for data. RLIMIT_AS counts all mappings,
// and RLIMIT_DATA only the private, writable ones.
var (
	unusableAddresses = sync.OnceValue(func() uint64 { return unusedMappings("VmSize") })
	unusableData      = sync.OnceValue(func() uint64 { return unusedMappings("VmData") })
)

func unusedMappings(field string) uint64 {
	_, allocated := readMemory()
	return max(readSize("/proc/self/status", field), allocated) - allocated
}

// meminfo returns a field of /proc/meminfo in bytes, or 0 if it is missing.
func meminfo(field string) uint64 { return readSize("/proc/meminfo", field) }

// readSize is like meminfo for any file with that format.
func readSize(file, field string) uint64 {
	text, _ := os.ReadFile(file) // an unreadable file yields 0
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			n, _ := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
			return n << 10
		}
	}
	return 0
}

func machineMemory() uint64 { return meminfo("MemTotal") }

// availableMemory returns the memory that other programs leave to this process, or 0 if that is unknown.
func availableMemory() uint64 {
	if available := meminfo("MemAvailable"); available > 0 {
		return available + readSize("/proc/self/status", "RssAnon")
	}
	return 0
}

func machineMemoryUsed() uint64 {
	if available := meminfo("MemAvailable"); available > 0 {
		return meminfo("MemTotal") - available
	}
	return 0
}

// ProcessMemory returns the resident size of this process in bytes, or 0 if it is unknown.
func ProcessMemory() uint64 {
	f := strings.Fields(firstLine("/proc/self/statm"))
	if len(f) < 2 {
		return 0
	}
	pages, _ := strconv.ParseUint(f[1], 10, 64)
	return pages * uint64(os.Getpagesize())
}

// cpuTimes returns the busy time and the total time of all CPUs since boot, in ticks.
func cpuTimes() (busy, total uint64) {
	f := strings.Fields(firstLine("/proc/stat"))
	if len(f) < 6 || f[0] != "cpu" {
		return 0, 0
	}
	for i, text := range f[1:min(len(f), 9)] {
		n, _ := strconv.ParseUint(text, 10, 64)
		total += n
		if i != 3 && i != 4 { // idle and iowait
			busy += n
		}
	}
	return busy, total
}

// ProcessCPUTime returns the CPU time that this process has used.
func ProcessCPUTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// CountDescriptors returns the number of open file descriptors, or 0 if that is unknown.
func CountDescriptors() int {
	open, _ := os.ReadDir("/proc/self/fd") // /proc may not be mounted
	return max(len(open)-1, 0)             // the list includes the directory itself
}
