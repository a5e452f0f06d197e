package realcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// enteredVar is set in the environment of the test process that runs in its own network namespace.
const enteredVar = "LACEWING_CLUSTER_ENTERED"

// ErrUnavailable means that this machine does not allow the suite to create its networks.
var ErrUnavailable = errors.New("cannot create network namespaces")

// Entered reports whether [Enter] has started this process.
func Entered() bool { return os.Getenv(enteredVar) != "" }

// Enter runs the test program again in a new network namespace and returns its exit code. The suite's bridges are
// invisible outside that namespace and disappear with the process. Without root, it also creates a user namespace, if
// the system allows that.
func Enter() (code int, err error) {
	runtime.LockOSThread() // Pdeathsig kills the child when this thread exits
	defer runtime.UnlockOSThread()
	again := exec.Command(os.Args[0], os.Args[1:]...)
	again.Stdin, again.Stdout, again.Stderr = os.Stdin, os.Stdout, os.Stderr
	again.Env = append(os.Environ(), enteredVar+"=1")
	again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		again.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		again.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		again.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	if err := again.Start(); err != nil {
		return 0, fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	if err := again.Wait(); again.ProcessState.ExitCode() < 0 {
		return 1, err
	}
	return again.ProcessState.ExitCode(), nil
}

// Namespace is a network namespace, represented by an OS thread that runs in it.
type Namespace struct {
	do  chan func()
	tid int
}

func newNamespace() (*Namespace, error) {
	d := &Namespace{do: make(chan func())}
	made := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := syscall.Unshare(syscall.CLONE_NEWNET)
		d.tid = syscall.Gettid()
		made <- err
		if err != nil {
			return
		}
		for f := range d.do {
			f()
		}
	}()
	return d, <-made
}

// In runs f in the namespace. Processes that f starts inherit the namespace. If they set Pdeathsig, they are killed
// when it is closed.
func (d *Namespace) In(f func() error) error {
	done := make(chan error)
	d.do <- func() { done <- f() }
	return <-done
}

func (d *Namespace) close() { close(d.do) }

// Tool runs a system command with the given standard input.
func Tool(input string, command ...string) error {
	c := exec.Command(command[0], command[1:]...)
	c.Stdin = strings.NewReader(input)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Network is a bridge with hosts, each in its own namespace and with the interface eth0. The test process is also on the bridge.
type Network struct {
	Bridge string
	Hosts  []*Namespace
	prefix string // common prefix of the IP addresses

	mu      sync.Mutex
	filters map[Pair]string // guarded by mu
}

// networks counts the networks of this process.
var networks atomic.Int64

// InNamespaces returns a network with a machine on each host. The nodes use the default ports, and the first ones are their seeds.
// The test's process must have been started by [Enter].
func InNamespaces(t testing.TB, program string, size, seeds int) (network *Network, machines []*Machine) {
	t.Helper()
	network, err := newNetwork(size)
	testkit.Must(t, err)
	t.Cleanup(network.close)
	var nodes []*testkit.Node
	for i, host := range network.Hosts {
		ip := network.Address(i)
		n := &testkit.Node{
			Name: fmt.Sprintf("n%d@%s", i+1, ip), Dir: filepath.Join(t.TempDir(), "data"), Program: program, MQTT: ip + ":1883", HTTP: ip + ":18083",
			Settings: map[string]string{"node.cookie": "a cookie of this test", "cluster.listen": ""},
		}
		m := &Machine{Node: n, IP: ip, launch: func(cmd *exec.Cmd) error {
			cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // it dies with the namespace's thread
			return host.In(func() error { return n.Launch(cmd) })
		}}
		t.Cleanup(m.Kill)
		nodes, machines = append(nodes, n), append(machines, m)
	}
	testkit.Seed(nodes, nodes[:seeds])
	return network, machines
}

func newNetwork(size int) (*Network, error) {
	id := networks.Add(1)
	n := &Network{Bridge: fmt.Sprint("br", id), prefix: fmt.Sprintf("10.89.%d.", id), filters: map[Pair]string{}}
	err := errors.Join(
		Tool("", "ip", "link", "set", "lo", "up"),
		Tool("", "ip", "link", "add", "name", n.Bridge, "type", "bridge"),
		Tool("", "ip", "addr", "add", n.Here()+"/24", "dev", n.Bridge),
		Tool("", "ip", "link", "set", n.Bridge, "up"))
	for i := 0; i < size && err == nil; i++ {
		err = n.add(i)
	}
	if err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

func (n *Network) add(i int) error {
	d, err := newNamespace()
	if err != nil {
		return err
	}
	n.Hosts = append(n.Hosts, d)
	end := n.Port(i)
	if err := errors.Join(
		Tool("", "ip", "link", "add", "name", end, "type", "veth", "peer", "name", "eth0", "netns", fmt.Sprint(d.tid)),
		Tool("", "ip", "link", "set", end, "master", n.Bridge, "up"),
	); err != nil {
		return err
	}
	return d.In(func() error {
		return errors.Join(
			Tool("", "ip", "link", "set", "lo", "up"),
			Tool("", "ip", "addr", "add", n.Address(i)+"/24", "dev", "eth0"),
			Tool("", "ip", "link", "set", "eth0", "up"))
	})
}

// Here returns the IP address of the test process.
func (n *Network) Here() string { return n.prefix + "254" }

// Address returns the IP address of host i.
func (n *Network) Address(i int) string { return n.prefix + fmt.Sprint(i+1) }

// Port returns the interface that connects host i to the bridge.
func (n *Network) Port(i int) string { return fmt.Sprint(n.Bridge, "-", i) }

// close removes the hosts and the bridge.
func (n *Network) close() {
	for _, d := range n.Hosts {
		d.close()
	}
	_ = Tool("", "ip", "link", "del", n.Bridge) // if this fails, the bridge disappears with the process
}
