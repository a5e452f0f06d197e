// Package host connects a node to the machine that it runs on. It reads the resource limits of the process, raises
// alarms when CPU, memory or file descriptors run low, and reports the node's state to systemd.
package host

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// Limits are the resources that the machine, the container and the supervisor allow this process.
type Limits struct {
	Descriptors uint64  // maximum number of open files and sockets; 0 if unknown
	Cores       float64 // number of CPUs, or the cgroup's CPU quota if that is lower
	Memory      uint64  // bytes of RAM, or the cgroup's limit or the address space if that is lower; 0 if unknown
}

// ReadLimits raises the file descriptor limit as far as permitted and returns the limits. The CPU quota and the memory
// limit can change while the process runs.
func ReadLimits() Limits {
	return Limits{Descriptors: raiseDescriptors(), Cores: cores(), Memory: lowest(machineMemory(), processMemoryLimit())}
}

// cores returns the number of CPUs, or the cgroup's CPU quota if that is lower.
func cores() float64 {
	if q := cgroupCores(); q > 0 {
		return min(q, float64(runtime.NumCPU()))
	}
	return float64(runtime.NumCPU())
}

// processMemoryLimit returns the lower of the cgroup's memory limit and the usable address space, or 0 if neither is limited.
func processMemoryLimit() uint64 {
	limit, _ := memoryLimit(cgroupRoots("memory"))
	return lowest(limit, addressSpace(strconv.IntSize, addressSpaceLimit()))
}

// addressSpace returns how much memory a process with the given word size and resource limit can map, or 0 for no limit.
// A 32-bit kernel leaves a process 2 or 3 GB.
func addressSpace(bits int, limit uint64) uint64 {
	if bits == 32 {
		return lowest(limit, 2<<30)
	}
	return limit
}

func firstLine(name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return line
}

// cgroupCores returns the lowest CPU quota of the process's cgroups, or 0 if there is none.
func cgroupCores() float64 {
	lowest := 0.0
	consider := func(quota, period string) {
		q, err1 := strconv.ParseFloat(quota, 64)
		p, err2 := strconv.ParseFloat(period, 64)
		if err1 == nil && err2 == nil && q > 0 && p > 0 && (lowest == 0 || q/p < lowest) {
			lowest = q / p
		}
	}
	for _, root := range cgroupRoots("cpu") {
		if f := strings.Fields(firstLine(filepath.Join(root, "cpu.max"))); len(f) == 2 {
			consider(f[0], f[1])
		}
		consider(firstLine(filepath.Join(root, "cpu.cfs_quota_us")), firstLine(filepath.Join(root, "cpu.cfs_period_us")))
	}
	return lowest
}

// memoryFiles pairs each cgroup file that limits memory with the file that reports the usage. memory.high counts
// as a limit: above it the process is not killed, but throttled until it is useless.
var memoryFiles = []struct{ limit, used string }{
	{"memory.max", "memory.current"}, {"memory.high", "memory.current"}, {"memory.limit_in_bytes", usageV1},
}

const usageV1 = "memory.usage_in_bytes"

// memoryLimit returns the lowest memory limit under roots, or 0 if there is none, and the path of that cgroup's
// usage file.
func memoryLimit(roots []string) (lowest uint64, used string) {
	consider := func(limit uint64, file string) {
		if limit > 0 && limit < 1<<60 && (lowest == 0 || limit < lowest) { // version 1 reports "no limit" as a huge number
			lowest, used = limit, file
		}
	}
	innermostV1 := ""
	for _, root := range roots {
		for _, f := range memoryFiles {
			if limit, err := strconv.ParseUint(firstLine(filepath.Join(root, f.limit)), 10, 64); err == nil {
				consider(limit, filepath.Join(root, f.used))
				if innermostV1 == "" && f.used == usageV1 {
					innermostV1 = root
				}
			}
		}
	}
	if innermostV1 != "" { // version 1 also reports the limits of the parents that a container cannot see
		consider(memoryStat(innermostV1)["hierarchical_memory_limit"], filepath.Join(innermostV1, usageV1))
	}
	return lowest, used
}

// memoryStat returns the fields of a cgroup's memory.stat.
func memoryStat(dir string) map[string]uint64 {
	text, _ := os.ReadFile(filepath.Join(dir, "memory.stat")) // an unreadable file has no fields
	fields := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		fields[name], _ = strconv.ParseUint(value, 10, 64)
	}
	return fields
}

// memoryUsed reads a cgroup's usage file. It returns 0 if the usage is unknown.
func memoryUsed(file string) uint64 {
	used, err := strconv.ParseUint(firstLine(file), 10, 64)
	if err != nil {
		return 0
	}
	// The kernel reclaims inactive page cache before it enforces the limit. In version 1, only the total includes child cgroups.
	stat := memoryStat(filepath.Dir(file))
	if inactive := max(stat["inactive_file"], stat["total_inactive_file"]); inactive < used {
		used -= inactive
	}
	return used
}

// IsInImage reports whether the process runs in Lacewing's container image, whose Dockerfile sets the variable.
func IsInImage() bool { return os.Getenv("LACEWING_IN_IMAGE") == "true" }
