// Package realcluster runs the nodes of a cluster as real processes. Each node has a loopback address of its own or, on Linux, a network
// namespace, in which a test can disturb real TCP connections.
//
// Most tests use it through package clustertest, which adds settings, clients and waits. The suites that inject faults under load use it
// directly, because they call nodes from many goroutines, and run other builds of the broker.
package realcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A Machine is a host on which a test starts and stops a node. Its methods are safe for concurrent use, and its process ends with the test.
type Machine struct {
	*testkit.Node
	IP     string
	Output io.Writer // if not nil, it also gets the output of the next process

	launch func(*exec.Cmd) error

	mu     sync.Mutex // also guards Process
	starts int
	halted bool // the test has paused or ended the process
}

// OnLoopback returns machines with the addresses 127.0.0.1, 127.0.0.2 and so on, and with reserved ports. The caller sets their seeds.
func OnLoopback(t testing.TB, size int) (machines []*Machine) {
	t.Helper()
	testkit.NeedAddress(t, fmt.Sprint("127.0.0.", size))
	for i, n := range testkit.NewNodes(t, "n", size) {
		m := &Machine{Node: n, IP: fmt.Sprint("127.0.0.", i+1)}
		move := strings.NewReplacer("127.0.0.1", m.IP).Replace
		n.Name, n.MQTT, n.HTTP = move(n.Name), move(n.MQTT), move(n.HTTP)
		n.Settings["cluster.listen"] = move(n.Settings["cluster.listen"])
		n.Args = []string{"--stop-on-eof"}
		m.launch = func(cmd *exec.Cmd) error {
			if _, err := cmd.StdinPipe(); err != nil { // it closes when either process exits, so a node cannot outlive the test
				return err
			}
			return n.Launch(cmd)
		}
		t.Cleanup(m.Kill)
		machines = append(machines, m)
	}
	return machines
}

// Start starts the node, and does not wait for it.
func (m *Machine) Start() error { return m.Launch(m.Command()) }

// Launch is Start with another command.
func (m *Machine) Launch(cmd *exec.Cmd) error {
	cmd.Stdout, cmd.Stderr = m.Output, m.Output
	m.mu.Lock()
	defer m.mu.Unlock()
	m.starts++
	m.halted = false
	return m.launch(cmd)
}

// Starts returns how many processes the node has had.
func (m *Machine) Starts() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.starts
}

// Current returns the latest process, or nil.
func (m *Machine) Current() *testkit.Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Process
}

// IsResponsive reports whether the node has been started, and has not been paused, stopped or killed since.
func (m *Machine) IsResponsive() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Process != nil && !m.halted
}

// setHalted returns the latest process, or nil.
func (m *Machine) setHalted(halted bool) *testkit.Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.halted = halted
	return m.Process
}

// Kill ends the process, if there is one, with SIGKILL.
func (m *Machine) Kill() {
	if p := m.setHalted(true); p != nil {
		p.Kill()
	}
	if m.Client != nil {
		m.Client.CloseIdleConnections()
	}
}

// Stop shuts the node down gracefully. It returns an error unless the exit code is 0.
func (m *Machine) Stop() error {
	defer m.Kill()
	if err := m.Current().Stop(); err != nil {
		return fmt.Errorf("stop %s: %w", m.Name, err)
	}
	return nil
}

// Pause suspends the process with SIGSTOP.
func (m *Machine) Pause() error { return m.setHalted(true).Pause() }

// Resume continues a paused process.
func (m *Machine) Resume() error { return m.setHalted(false).Resume() }

// Wipe deletes the data directory of a node that is down.
func (m *Machine) Wipe() error { return os.RemoveAll(m.Dir) }

// CheckCopies returns an error unless the node reports what an operator waits for before the next node may stop: that many serving homes
// and at most that many adopted ones, each with all of its copies.
func (m *Machine) CheckCopies(serving, adopted, copies int) error {
	var status api.ClusterStatus
	if err := m.Get("/api/node/cluster", &status); err != nil {
		return err
	}
	r := status.Replication
	if r == nil {
		return fmt.Errorf("%s reports no replication", m.Name)
	}
	complete := map[api.HomeState]int{}
	for _, h := range r.Homes {
		if !h.UnderReplicated && len(h.Copies) == copies {
			complete[h.State]++
		}
	}
	hasHomes := complete[api.HomeServing] == serving && len(r.Homes) == serving+min(complete[api.HomeAdopted], adopted)
	if !r.SafeToStop || r.Copies != copies || !hasHomes {
		text, _ := json.Marshal(r) // it has just been decoded
		return fmt.Errorf("%s reports %s", m.Name, text)
	}
	return nil
}

// Usage has the quantities that are checked for leaks. Sizes are in bytes.
type Usage struct {
	Goroutines, Descriptors, Heap, Resident int
}

// Measure runs the node's garbage collector, and returns its usage. It needs Linux.
func (m *Machine) Measure() (Usage, error) {
	var vm api.VM
	if err := errors.Join(m.Request("POST", "/api/node/vm/gc", nil, nil), m.Get("/api/node/vm", &vm)); err != nil {
		return Usage{}, err
	}
	proc := fmt.Sprint("/proc/", m.Current().Cmd.Process.Pid)
	files, err := os.ReadDir(proc + "/fd")
	if err != nil {
		return Usage{}, err
	}
	statm, err := os.ReadFile(proc + "/statm")
	if err != nil {
		return Usage{}, err
	}
	var size, pages int
	_, err = fmt.Sscan(string(statm), &size, &pages)
	return Usage{int(vm.Scheduler.Goroutines), len(files), int(vm.Memory.Used), pages * os.Getpagesize()}, err
}
