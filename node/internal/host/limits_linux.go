package host

import (
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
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
	unusableAddresses = sync.OnceValue(func() uint64 { return unusedMappings(readStatus().VmSize) })
	unusableData      = sync.OnceValue(func() uint64 { return unusedMappings(readStatus().VmData) })
)

func unusedMappings(mapped uint64) uint64 {
	_, allocated := readMemory()
	return max(mapped, allocated) - allocated
}

// readProc returns what read finds in /proc, or the zero value if that is not mounted or not readable.
func readProc[T any](read func(procfs.FS) (T, error)) (value T) {
	if fs, err := procfs.NewDefaultFS(); err == nil {
		value, _ = read(fs) // zero means unknown
	}
	return value
}

// readSelf is readProc for the files of this process.
func readSelf[T any](read func(procfs.Proc) (T, error)) (value T) {
	if self, err := procfs.Self(); err == nil {
		value, _ = read(self) // zero means unknown
	}
	return value
}

func readStatus() procfs.ProcStatus { return readSelf(procfs.Proc.NewStatus) }

// meminfoPath is a variable for tests.
var meminfoPath = "/proc/meminfo"

// readMeminfo returns the machine's total and available memory in bytes. A value is 0 if it is unknown.
//
// It does not use procfs, which panics on an empty line and rejects the whole file for one line in another format. Some kernels
// print such lines, and so do the substitutes for this file that containers mount.
func readMeminfo() (total, available uint64) {
	text, _ := os.ReadFile(meminfoPath) // zero means unknown
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) != 3 || fields[2] != "kB" {
			continue
		}
		kilobytes, err := strconv.ParseUint(fields[1], 10, 64-10) // the bytes must fit too
		switch {
		case err != nil:
		case fields[0] == "MemTotal:":
			total = kilobytes << 10
		case fields[0] == "MemAvailable:":
			available = kilobytes << 10
		}
	}
	return total, available
}

func machineMemory() uint64 {
	total, _ := readMeminfo()
	return total
}

// availableMemory returns the memory that other programs leave to this process, or 0 if that is unknown.
func availableMemory() uint64 {
	if _, available := readMeminfo(); available > 0 {
		return available + readStatus().RssAnon
	}
	return 0
}

func machineMemoryUsed() uint64 {
	if total, available := readMeminfo(); available > 0 && available <= total {
		return total - available
	}
	return 0
}

// ProcessMemory returns the resident size of this process in bytes, or 0 if it is unknown.
func ProcessMemory() uint64 { return readSelf(procfs.Proc.Statm).ResidentBytes() }

// cpuTimes returns the busy time and the total time of all CPUs since boot, in seconds.
func cpuTimes() (busy, total float64) {
	t := readProc(procfs.FS.Stat).CPUTotal
	busy = t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal
	return busy, busy + t.Idle + t.Iowait
}

// cgroupRoots returns the directories that may hold limits for this process.
func cgroupRoots(controller string) []string {
	return listCgroupDirs(readSelf(procfs.Proc.Cgroups), "/sys/fs/cgroup", controller)
}

// listCgroupDirs returns the directories of the cgroups, for version 2 and for one controller of version 1. Each is
// followed by its parents, whose limits apply too. The last parent is a container's own cgroup if the others are hidden.
func listCgroupDirs(groups []procfs.Cgroup, mount, controller string) (roots []string) {
	for _, group := range groups {
		base := mount
		if slices.Contains(group.Controllers, controller) {
			base = path.Join(mount, controller)
		} else if len(group.Controllers) > 0 {
			continue
		}
		for dir := path.Clean("/" + group.Path); ; dir = path.Dir(dir) {
			roots = append(roots, path.Join(base, dir))
			if dir == "/" {
				break
			}
		}
	}
	if !slices.Contains(roots, mount) {
		roots = append(roots, mount)
	}
	return roots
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
func CountDescriptors() int { return readSelf(procfs.Proc.FileDescriptorsLen) }
