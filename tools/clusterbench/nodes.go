//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// node is a node of Lacewing, or of another broker that is compared with it. Its Process is nil while it does not run.
type node struct {
	*testkit.Node
	link     string // the address of its cluster port
	devices  string // the address for the devices of the fleet parts
	niceness int    // of its process
	copies   int    // cluster.replication.copies
	isPeer   bool   // its process is another broker

	checksCPU time.Duration // of the health checks in the part quiet
}

// nextPort is where freeAddress continues, so that it does not return a port twice before a node listens on it.
var nextPort = rand.IntN(15000)

// freeAddress finds a free port below the ephemeral range.
func freeAddress() (string, error) {
	for range 1000 {
		nextPort++
		address := fmt.Sprint("127.0.0.1:", 15000+nextPort%15000)
		if l, err := net.Listen("tcp", address); err == nil {
			return address, l.Close()
		}
	}
	return "", errors.New("no free port")
}

// prepare returns size nodes that are not started yet. The first seeds nodes are the cluster's seeds. With 0 seeds, the
// nodes are standalone.
func (b *bench) prepare(size, seeds int) (nodes []*node, err error) {
	dir, err := os.MkdirTemp(b.work, "nodes-")
	if err != nil {
		return nil, err
	}
	var all []*testkit.Node
	for i := range size {
		n := &node{copies: 1, Node: &testkit.Node{
			Name: fmt.Sprintf("n%d@127.0.0.1", i+1), Dir: filepath.Join(dir, fmt.Sprint("n", i+1)), Program: b.program, Client: client,
			Settings: map[string]string{
				"node.cookie": "a cookie of this benchmark", "cluster.listen": "off", "management.listener.http": "off",
				"node.event_loops":     "0",    // the default, which test nodes override
				"mqtt.allow_anonymous": "true", // the devices use many loopback addresses, which are not local
			},
		}}
		for _, a := range []*string{&n.MQTT, &n.HTTP, &n.link} {
			if *a, err = freeAddress(); err != nil {
				return nil, err
			}
		}
		if seeds > 0 {
			n.Settings["cluster.listen"] = n.link
		}
		nodes, all = append(nodes, n), append(all, n.Node)
	}
	if seeds > 0 {
		testkit.Seed(all, all[:seeds])
	}
	return nodes, nil
}

// start starts the nodes' processes.
func (b *bench) start(nodes ...*node) error {
	for _, n := range nodes {
		if n.Settings["cluster.listen"] != "off" {
			n.Settings["cluster.replication.copies"] = strconv.Itoa(n.copies)
		}
		if err := n.launch(exec.CommandContext(b.ctx, n.Program, n.Command().Args[1:]...)); err != nil {
			return err
		}
	}
	return nil
}

// launch runs a command as the node's process, which ends with this one.
func (n *node) launch(cmd *exec.Cmd) error {
	n.isPeer = !slices.Contains(cmd.Args, n.Program)
	if n.niceness != 0 {
		nice, err := exec.LookPath("nice")
		if err != nil {
			return err
		}
		cmd.Path, cmd.Args = nice, append([]string{"nice", "-n", strconv.Itoa(n.niceness)}, cmd.Args...)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return n.Launch(cmd)
}

// kill ends the nodes' processes with SIGKILL.
func kill(nodes ...*node) {
	for _, n := range nodes {
		n.Kill()
		n.Process = nil
	}
}

var client = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 4}}

func (n *node) status() (s api.ClusterStatus, err error) {
	err = n.Get("/api/node/cluster", &s)
	return s, err
}

// metric reads one metric from /metrics.
func (n *node) metric(name string) (v float64, err error) {
	metrics, err := n.Metrics()
	for line := range strings.Lines(metrics) {
		if text, is := strings.CutPrefix(line, name+" "); is {
			return strconv.ParseFloat(strings.TrimSpace(text), 64)
		}
	}
	return 0, err
}

// awaitCluster waits until the nodes form one cluster with all links up.
func (b *bench) awaitCluster(nodes ...*node) error {
	for _, n := range nodes {
		last := ""
		_, err := b.wait(n.Name+" is in the cluster", time.Minute, time.Now(), func() bool {
			s, err := n.status()
			last = fmt.Sprintf("%+v %v", s, err)
			if err != nil || s.Leader == nil || len(s.Members) != len(nodes) {
				return false
			}
			for _, m := range s.Members {
				if !m.Running || m.Link != nil && *m.Link != api.Up {
					return false
				}
			}
			return true
		})
		if err != nil {
			return fmt.Errorf("%w: %s\n%s", err, last, n.Log.String())
		}
	}
	return nil
}

// usage returns each node's resident memory in bytes and CPU time in seconds.
func usage(nodes []*node) (memory, cpu []float64, err error) {
	for _, n := range nodes {
		u, err := proc.Read(n.Process.Cmd.Process.Pid)
		if err != nil {
			return nil, nil, err
		}
		memory, cpu = append(memory, float64(u.RSSKB*1024)), append(cpu, u.CPU.Seconds())
	}
	return memory, cpu, nil
}

// cpuDuring returns the seconds of CPU time that the nodes spend together while f runs.
func cpuDuring(nodes []*node, f func() error) (seconds float64, err error) {
	_, before, err := usage(nodes)
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	_, after, err := usage(nodes)
	for i := range after {
		seconds += after[i] - before[i]
	}
	return seconds, err
}

// mqtt is a synchronous MQTT client.
type mqtt struct {
	net.Conn
	r *bufio.Reader
}

func dial(address, id string) (*mqtt, error) {
	return dialAs(address, packet.Connect{ClientID: id, CleanStart: true})
}

func dialAs(address string, p packet.Connect) (*mqtt, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := &mqtt{conn, bufio.NewReaderSize(conn, 64<<10)}
	p.Version = packet.V311
	body, err := c.request(p.Append(nil, packet.V311), packet.TypeConnack)
	if err == nil && (len(body) != 2 || body[1] != 0) {
		err = fmt.Errorf("connection refused: CONNACK % x", body)
	}
	return c, err
}

// request sends a packet and returns the body of the response, which must be of type want.
func (c *mqtt) request(p []byte, want packet.Type) ([]byte, error) {
	if _, err := c.Write(p); err != nil {
		return nil, err
	}
	c.SetReadDeadline(time.Now().Add(30 * time.Second))
	return c.read(want)
}

func (c *mqtt) read(want packet.Type) ([]byte, error) {
	kind, body, err := c.receive()
	if err == nil && kind != want {
		return nil, fmt.Errorf("got a packet of type %d, want %d", kind, want)
	}
	return body, err
}

// receive returns the type and the body of the next packet.
func (c *mqtt) receive() (packet.Type, []byte, error) {
	head, err := c.r.ReadByte()
	if err != nil {
		return 0, nil, err
	}
	size := 0
	for shift := 0; ; shift += 7 {
		d, err := c.r.ReadByte()
		if err != nil {
			return 0, nil, err
		}
		size |= int(d&0x7f) << shift
		if d < 0x80 {
			break
		}
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c.r, body); err != nil {
		return 0, nil, err
	}
	return packet.Type(head >> 4), body, nil
}
