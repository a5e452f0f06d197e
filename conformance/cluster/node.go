//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/netns"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

const password = "a password of this suite"

// settings turn off the limits that could drop messages and the background traffic that would disturb the checks.
var settings = map[string]string{
	"node.cookie":                     "a cookie of this suite",
	"cluster.listen":                  "", // each node has a host of its own, so the default applies
	"cluster.start_wait":              "1s",
	"management.listener.http":        "off",
	"dashboard.default_user.password": password,
	"log.level":                       "info",
	"broker.sys_interval":             "0",
	"broker.sys_heartbeat":            "0",
	"zone.external.max_mqueue_len":    "0",
	"zone.external.retry_interval":    "0",
	"zone.external.max_awaiting_rel":  "0",
}

// node is one broker: its host, its current process, and the state that outlives a process.
type node struct {
	*testkit.Node
	ip     string
	volume *testkit.Volume // the file system of Dir, if the node has one of its own
	clock  string          // clock offset file of the test build
	host   *netns.Namespace
	place  *load.Place // the address for its clients; empty while it is down

	adoptions adoptionLog
	fullLog   io.Writer // if not nil, also receives the output

	mu     sync.Mutex // also guards Process, which is nil while the node does not run
	starts int
	paused bool
}

// logged counts how often a text appears in the log.
func (n *node) logged(text string) int { return strings.Count(n.Log.String(), text) }

// adoptionLog counts the adoptions in a node's output. The node's log keeps only the end of that output, and its metrics
// start again with each process.
type adoptionLog struct {
	mu      sync.Mutex
	partial []byte         // the last line, until it is complete
	counts  map[string]int // by the name of the home's owner
}

var adoptionLine = regexp.MustCompile(`msg="adopting the sessions of a lost node".* peer_node=(\S+)`)

// Write implements [io.Writer].
func (l *adoptionLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[string]int{}
	}
	text := append(l.partial, p...)
	end := bytes.LastIndexByte(text, '\n') + 1
	for _, m := range adoptionLine.FindAllSubmatch(text[:end], -1) {
		l.counts[string(m[1])]++
	}
	l.partial = text[end:]
	return len(p), nil
}

func (l *adoptionLog) of(owner string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[owner]
}

// newNodes creates one node for each host of the network, without starting it. An empty value in more selects the
// default.
func newNodes(net *network, dir, program string, more map[string]string) (nodes []*node) {
	var all []*testkit.Node
	for i, h := range net.Hosts {
		ip := net.Address(i)
		n := &node{ip: ip, host: h, place: load.NewPlace(), Node: &testkit.Node{
			Name: fmt.Sprintf("n%d@%s", i+1, ip), Dir: filepath.Join(dir, fmt.Sprint("n", i+1)), Program: program,
			MQTT: ip + ":1883", HTTP: ip + ":18083", Settings: maps.Clone(settings),
			Client: &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 8, IdleConnTimeout: 5 * time.Second}},
		}}
		nodes, all = append(nodes, n), append(all, n.Node)
	}
	testkit.Seed(all, all)
	for _, n := range nodes {
		maps.Copy(n.Settings, more)
	}
	return nodes
}

// isResponsive reports whether the node is running and not paused.
func (n *node) isResponsive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.Process != nil && !n.paused
}

// begin starts the node's process and returns without waiting for it.
func (n *node) begin() error {
	c := n.Command()
	c.Stdout = &n.adoptions
	if n.fullLog != nil {
		c.Stdout = io.MultiWriter(c.Stdout, n.fullLog)
	}
	c.Stderr = c.Stdout
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // dies with the namespace's thread
	n.mu.Lock()
	defer n.mu.Unlock()
	n.starts++
	return n.host.In(func() error { return n.Launch(c) })
}

// running returns the current process, or nil.
func (n *node) running() *testkit.Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.Process
}

// awaitListening waits until the node accepts MQTT clients, and then directs its clients to it.
func (n *node) awaitListening() error {
	var c *load.Conn
	if err := n.running().Await(func() (err error) {
		c, _, err = load.Connect(n.MQTT, 5, load.Hello{ID: "knock-" + n.ip, Clean: true})
		return err
	}); err != nil {
		return fmt.Errorf("%s accepts no clients: %w", n.Name, err)
	}
	n.place.Set(n.MQTT)
	return c.Bye()
}

// connect connects a client. A node that was marked down refuses clients until it has caught up, so the client tries again while the
// node says that it is not ready. A refusal by a node that is ready is an error.
func (n *node) connect(h load.Hello) (c *load.Conn, err error) {
	wasReady := false
	err = testkit.Poll(context.Background(), load.Timeout, func() error {
		if c, _, err = load.Connect(n.MQTT, 5, h); err == nil {
			return nil
		}
		r, probeErr := n.call("GET", "/readyz", nil)
		ready := probeErr == nil && r.Status == http.StatusOK
		if !load.IsUnavailable(err) || wasReady && ready {
			return testkit.Final(fmt.Errorf("%s: %w", n.Name, err))
		}
		wasReady = ready
		return fmt.Errorf("%s: %w: %s", n.Name, err, r.Body)
	})
	return c, err
}

// start starts the node and waits until it accepts clients.
func (n *node) start() error {
	if err := n.begin(); err != nil {
		return err
	}
	return n.awaitListening()
}

// kill ends the process with SIGKILL.
func (n *node) kill() {
	n.place.Set("")
	n.mu.Lock()
	p := n.Process
	n.Process, n.paused = nil, false
	n.mu.Unlock()
	if p == nil {
		return
	}
	p.Kill()
	n.Client.CloseIdleConnections()
}

// stop shuts the process down gracefully.
func (n *node) stop() error {
	n.place.Set("")
	defer n.kill()
	if err := n.running().Stop(); err != nil {
		return fmt.Errorf("stop %s: %w", n.Name, err)
	}
	return nil
}

// pause suspends the process with SIGSTOP, and resume continues it.
func (n *node) pause() error  { return n.hold(true, syscall.SIGSTOP) }
func (n *node) resume() error { return n.hold(false, syscall.SIGCONT) }

func (n *node) hold(paused bool, s syscall.Signal) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.paused = paused
	return n.Process.Cmd.Process.Signal(s)
}

// wipe deletes the data directory of a stopped node.
func (n *node) wipe() error { return os.RemoveAll(n.Dir) }

// isStale reports whether a response is marked as possibly out of date.
func isStale(r testkit.Response) bool { return r.Header.Get("X-Cluster-Stale") != "" }

// errDown means that a request was not sent because the node is stopped or paused.
var errDown = errors.New("the node is down")

func (n *node) call(method, path string, body any) (testkit.Response, error) {
	if !n.isResponsive() {
		return testkit.Response{}, errDown
	}
	return n.Call(method, path, body)
}

// get decodes the JSON response for path, and reports whether it is marked as stale.
func (n *node) get(path string, into any) (stale bool, err error) {
	a, err := n.call("GET", path, nil)
	if err != nil {
		return false, err
	}
	if err := a.Decode(into); err != nil {
		return false, fmt.Errorf("%s: GET %s: %w", n.Name, path, err)
	}
	return isStale(a), nil
}

// metrics returns the node's Prometheus metrics.
func (n *node) metrics() (string, error) {
	if !n.isResponsive() {
		return "", errDown
	}
	return n.Metrics()
}

// status returns the node's view of the cluster.
func (n *node) status() (s api.ClusterStatus, err error) {
	_, err = n.get("/api/node/cluster", &s)
	return s, err
}

// resourceUsage holds the quantities that are checked for leaks.
type resourceUsage struct {
	Goroutines, Descriptors, Heap, Resident int
}

// measure runs the node's garbage collector and returns its resource usage.
func (n *node) measure() (f resourceUsage, err error) {
	if a, err := n.call("POST", "/api/node/vm/gc", nil); err != nil || a.Status/100 != 2 {
		return f, fmt.Errorf("%s: collect garbage: %w %d %s", n.Name, err, a.Status, a.Body)
	}
	var vm api.VM
	if _, err := n.get("/api/node/vm", &vm); err != nil {
		return f, err
	}
	n.mu.Lock()
	process := filepath.Join("/proc", strconv.Itoa(n.Process.Cmd.Process.Pid))
	n.mu.Unlock()
	files, err := os.ReadDir(filepath.Join(process, "fd"))
	if err != nil {
		return f, err
	}
	text, err := os.ReadFile(filepath.Join(process, "statm"))
	if err != nil {
		return f, err
	}
	fields := strings.Fields(string(text))
	pages, err := strconv.Atoi(fields[1])
	return resourceUsage{int(vm.Scheduler.Goroutines), len(files), int(vm.Memory.Used), pages * os.Getpagesize()}, err
}
