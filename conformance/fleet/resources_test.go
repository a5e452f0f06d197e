//go:build linux && integration

package fleet

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// usage is what a node uses. Sizes are in MiB, and the heap is measured after a garbage collection. The descriptors exclude
// open client connections, because each fault moves clients to the nodes that stay up.
type usage struct {
	resident, heap, goroutines, descriptors, disk int
}

// slack is how much more than its reference a node may use without counting as a leak.
var slack = usage{resident: 100, heap: 24, goroutines: 30, descriptors: 30, disk: 100}

func (u usage) String() string {
	return fmt.Sprintf("resident %3d MiB, heap %3d MiB, %4d goroutines, %4d descriptors, disk %4d MiB", u.resident, u.heap, u.goroutines, u.descriptors, u.disk)
}

// combine applies f to each pair of quantities.
func (u usage) combine(v usage, f func(a, b int) int) usage {
	return usage{f(u.resident, v.resident), f(u.heap, v.heap), f(u.goroutines, v.goroutines), f(u.descriptors, v.descriptors), f(u.disk, v.disk)}
}

// within reports whether no quantity of u exceeds that of reference by more than the slack.
func (u usage) within(reference usage) bool {
	limit := reference.combine(slack, func(a, b int) int { return a + b })
	return peak(u, limit) == limit
}

func peak(samples ...usage) (p usage) {
	for _, u := range samples {
		p = p.combine(u, func(a, b int) int { return max(a, b) })
	}
	return p
}

func (n *node) usage() usage {
	u, err := n.Measure()
	testkit.Must(n.t, err)
	disk := 0
	// Files are deleted during the walk, so errors are skipped.
	_ = filepath.Walk(n.Dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			disk += int(info.Sys().(*syscall.Stat_t).Blocks) * 512
		}
		return nil
	})
	return usage{u.Resident >> 20, u.Heap >> 20, u.Goroutines, n.otherDescriptors(), disk >> 20}
}

// otherDescriptors counts the descriptors of the node's process that are not established MQTT connections. A socket that only the
// client has closed is counted.
func (n *node) otherDescriptors() (count int) {
	proc := fmt.Sprint("/proc/", n.Current().Cmd.Process.Pid)
	sockets, err := os.ReadFile(proc + "/net/tcp")
	testkit.Must(n.t, err)
	const localAddress, state, inode, established = 1, 3, 9, "01"
	port := fmt.Sprintf(":%04X", netip.MustParseAddrPort(n.MQTT).Port())
	clients := map[string]bool{}
	for line := range strings.Lines(string(sockets)) {
		if f := strings.Fields(line); strings.HasSuffix(f[localAddress], port) && f[state] == established {
			clients["socket:["+f[inode]+"]"] = true
		}
	}
	descriptors, err := filepath.Glob(proc + "/fd/*")
	testkit.Must(n.t, err)
	for _, d := range descriptors {
		if target, err := os.Readlink(d); err == nil && !clients[target] { // after an error, it has been closed
			count++
		}
	}
	return count
}

// sample logs and returns the usage of each node.
func (r *run) sample(phase string) (all []usage) {
	acked, _ := r.counts()
	for _, n := range r.nodes {
		u := n.usage()
		r.logf("%-8s %s: %v, %d messages", phase, n.Name, u, acked)
		all = append(all, u)
	}
	return all
}

// checkLevel checks that the usage of a node has leveled off, given its samples from both halves of the run. Backlogs come and go,
// so it compares the lowest values of the second half with the highest of the first.
func (r *run) checkLevel(first, second []usage) {
	low := second[len(second)-1]
	for _, u := range second[len(second)/2:] {
		low = low.combine(u, func(a, b int) int { return min(a, b) })
	}
	if !low.within(peak(first...)) {
		r.t.Errorf("usage does not level off: at least %v in the last quarter, and at most %v in the first half", low, peak(first...))
	}
}

// checkReleased checks that each node returns to the usage that it had before the load.
func (r *run) checkReleased(idle []usage) {
	for i, n := range r.nodes {
		for end := time.Now().Add(recoveryTimeout); !n.usage().within(idle[i]) && time.Now().Before(end); {
			time.Sleep(10 * time.Second)
		}
	}
	for i, u := range r.sample("released") {
		if n := r.nodes[i]; *logs != "" {
			testkit.Must(r.t, n.ctl("vm", "profile", "heap", "-o", filepath.Join(*logs, n.Name+"-heap.pprof")))
		}
		if !u.within(idle[i]) {
			r.t.Errorf("%s uses %v after the load, and used %v before", r.nodes[i].Name, u, idle[i])
		}
	}
}

// logCounts counts the warnings and errors of all nodes.
type logCounts struct {
	mu     sync.Mutex
	counts map[string]int // by level and message
	stray  []string       // the first errors that were logged without a fault
}

// logReader passes the output of one process to the counts of the site.
type logReader struct {
	*site
	partial []byte // the last line, until it is complete
}

var problemLine = regexp.MustCompile(`(?m)^.*? level=(WARNING|ERROR) msg=("[^"]*"|\S+).*$`)

// Write implements [io.Writer].
func (r *logReader) Write(p []byte) (int, error) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	text := append(r.partial, p...)
	end := bytes.LastIndexByte(text, '\n') + 1
	r.partial = text[end:]
	if r.log.counts == nil {
		r.log.counts = map[string]int{}
	}
	for _, m := range problemLine.FindAllStringSubmatch(string(text[:end]), -1) {
		r.log.counts[m[1]+" "+m[2]]++
		if m[1] == "ERROR" && r.faults.Load()%2 == 0 && !r.databaseDown.Load() && len(r.log.stray) < 20 {
			r.log.stray = append(r.log.stray, m[0])
		}
	}
	return len(p), nil
}

// checkLogs lists the kinds of warnings and errors, and fails for errors that no fault explains.
func (s *site) checkLogs() {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(s.log.counts)) {
		s.t.Logf("%6d %s", s.log.counts[kind], kind)
	}
	if len(s.log.stray) > 0 {
		s.t.Errorf("errors were logged without a fault:\n%s", strings.Join(s.log.stray, "\n"))
	}
}
