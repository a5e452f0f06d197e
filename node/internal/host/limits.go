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
	Memory      uint64  // bytes of RAM, or the cgroup's limit if that is lower; 0 if unknown
}

// ReadLimits raises the file descriptor limit as far as permitted and returns the limits.
func ReadLimits() Limits {
	l := Limits{Descriptors: raiseDescriptors(), Cores: float64(runtime.NumCPU()), Memory: machineMemory()}
	if q := cgroupCores(); q > 0 && q < l.Cores {
		l.Cores = q
	}
	if m := CgroupMemory(); m > 0 && (l.Memory == 0 || m < l.Memory) {
		l.Memory = m
	}
	return l
}

// cgroupRoots returns the directories that may hold limits for this process, innermost first: its own cgroup
// (version 2, or the given controller of version 1), then the root as a container sees it.
func cgroupRoots(controller string) []string {
	var roots []string
	text, _ := os.ReadFile("/proc/self/cgroup") // missing on systems without cgroups
	for line := range strings.Lines(string(text)) {
		part := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(part) != 3 {
			continue
		}
		if part[0] == "0" && part[1] == "" {
			for dir := part[2]; ; dir = filepath.Dir(dir) { // a parent's limit applies too
				roots = append(roots, filepath.Join("/sys/fs/cgroup", dir))
				if dir == "/" || dir == "." {
					break
				}
			}
		} else if strings.Contains(","+part[1]+",", ","+controller+",") {
			roots = append(roots, filepath.Join("/sys/fs/cgroup", controller, part[2]), filepath.Join("/sys/fs/cgroup", controller))
		}
	}
	return append(roots, "/sys/fs/cgroup")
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
	{"memory.max", "memory.current"}, {"memory.high", "memory.current"}, {"memory.limit_in_bytes", "memory.usage_in_bytes"},
}

// memoryLimit returns the lowest memory limit under roots, or 0 if there is none, and the path of that cgroup's
// usage file.
func memoryLimit(roots []string) (lowest uint64, used string) {
	for _, root := range roots {
		for _, f := range memoryFiles {
			m, err := strconv.ParseUint(firstLine(filepath.Join(root, f.limit)), 10, 64)
			if err == nil && m > 0 && m < 1<<60 && (lowest == 0 || m < lowest) { // version 1 reports "no limit" as a huge number
				lowest, used = m, filepath.Join(root, f.used)
			}
		}
	}
	return lowest, used
}

// memoryUsed reads a cgroup's usage file. It returns 0 if the usage is unknown.
func memoryUsed(file string) uint64 {
	used, err := strconv.ParseUint(firstLine(file), 10, 64)
	if err != nil {
		return 0
	}
	// The kernel reclaims inactive page cache before it enforces the limit.
	stat, _ := os.ReadFile(filepath.Join(filepath.Dir(file), "memory.stat"))
	for line := range strings.Lines(string(stat)) {
		if text, ok := strings.CutPrefix(line, "inactive_file "); ok {
			if n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64); err == nil && n < used {
				used -= n
			}
		}
	}
	return used
}

// CgroupMemory returns the lowest memory limit of the process's cgroups, or 0 if there is none.
func CgroupMemory() uint64 {
	lowest, _ := memoryLimit(cgroupRoots("memory"))
	return lowest
}
