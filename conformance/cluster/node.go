//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

const password = "a password of this suite"

// settings turn off the limits that could drop messages and the background traffic that would disturb the checks.
var settings = map[string]string{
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

// node adds what the clients and the checks know about a machine.
type node struct {
	*realcluster.Machine
	volume    *testkit.Volume // the file system of Dir, if the node has one of its own
	clock     string          // clock offset file of the test build
	place     *load.Place     // the address for its clients; empty while it is down
	adoptions adoptionLog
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

// newNodes configures a node on each machine. An empty value in more selects the default.
func newNodes(machines []*realcluster.Machine, more map[string]string) (nodes []*node) {
	for _, m := range machines {
		n := &node{Machine: m, place: load.NewPlace()}
		n.Output = &n.adoptions
		n.Client = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 8, IdleConnTimeout: 5 * time.Second}}
		maps.Copy(n.Settings, settings)
		maps.Copy(n.Settings, more)
		nodes = append(nodes, n)
	}
	return nodes
}

// awaitListening waits until the node accepts MQTT clients, and then directs its clients to it.
func (n *node) awaitListening() error {
	var c *load.Conn
	if err := n.Current().Await(func() (err error) {
		c, _, err = load.Connect(n.MQTT, 5, load.Hello{ID: "knock-" + n.IP, Clean: true})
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
	if err := n.Start(); err != nil {
		return err
	}
	return n.awaitListening()
}

// kill withdraws the node from its clients, and kills it.
func (n *node) kill() {
	n.place.Set("")
	n.Kill()
}

// stop withdraws the node from its clients, and shuts it down gracefully.
func (n *node) stop() error {
	n.place.Set("")
	return n.Stop()
}

// isStale reports whether a response is marked as possibly out of date.
func isStale(r testkit.Response) bool { return r.Header.Get("X-Cluster-Stale") != "" }

// errDown means that a request was not sent because the node is stopped or paused.
var errDown = errors.New("the node is down")

func (n *node) call(method, path string, body any) (testkit.Response, error) {
	if !n.IsResponsive() {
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
	if !n.IsResponsive() {
		return "", errDown
	}
	return n.Metrics()
}

// status returns the node's view of the cluster.
func (n *node) status() (s api.ClusterStatus, err error) {
	_, err = n.get("/api/node/cluster", &s)
	return s, err
}
