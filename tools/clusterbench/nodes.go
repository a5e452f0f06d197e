//go:build linux

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// node is one process of the broker.
type node struct {
	name             string
	mqtt, http, link string // addresses
	program, dir     string
	seeds            string           // empty for a standalone node
	copies           int              // cluster.replication.copies
	settings         []string         // further ones
	process          *testkit.Process // nil while the node does not run
	output           testkit.Log      // output of all its processes
}

// freeAddress finds a free port below the ephemeral range.
func freeAddress() (string, error) {
	for range 1000 {
		address := fmt.Sprint("127.0.0.1:", 15000+rand.IntN(15000))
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
	var list []string
	for i := range size {
		n := &node{name: fmt.Sprintf("n%d@127.0.0.1", i+1), dir: filepath.Join(dir, fmt.Sprint("n", i+1)), copies: 1, program: b.program}
		for _, a := range []*string{&n.mqtt, &n.http, &n.link} {
			if *a, err = freeAddress(); err != nil {
				return nil, err
			}
		}
		nodes = append(nodes, n)
		if i < seeds {
			list = append(list, fmt.Sprintf("n%d@%s", i+1, n.link))
		}
	}
	for _, n := range nodes {
		n.seeds = strings.Join(list, ",")
	}
	return nodes, nil
}

// start starts the nodes' processes.
func (b *bench) start(nodes ...*node) error {
	for _, n := range nodes {
		args := []string{"--data-dir", n.dir}
		set := []string{
			"node.name=" + n.name, "node.cookie=a cookie of this benchmark", "listener.tcp.external=" + n.mqtt, "dashboard.listener.http=" + n.http,
			"listener.tcp.internal=off", "listener.ssl.external=off", "listener.ws.external=off", "listener.wss.external=off",
			"management.listener.http=off", "zone.external.max_mqueue_len=0", "zone.external.max_inflight=0", "mqtt.session.max_queue_bytes=0",
		}
		if n.seeds == "" {
			set = append(set, "cluster.listen=off")
		} else {
			set = append(set, "cluster.listen="+n.link, "cluster.discovery=static", "cluster.static.seeds="+n.seeds,
				fmt.Sprint("cluster.replication.copies=", n.copies))
		}
		for _, s := range append(set, n.settings...) {
			args = append(args, "--set", s)
		}
		if err := n.launch(exec.CommandContext(b.ctx, n.program, args...)); err != nil {
			return err
		}
	}
	return nil
}

// launch runs a command as the node's process.
func (n *node) launch(cmd *exec.Cmd) (err error) {
	cmd.Stdout, cmd.Stderr = &n.output, &n.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	n.process, err = testkit.Launch(cmd)
	return err
}

// kill ends the nodes' processes with SIGKILL.
func kill(nodes ...*node) {
	for _, n := range nodes {
		if n.process != nil {
			n.process.Kill()
			n.process = nil
		}
	}
}

var client = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 4}}

// call sends an HTTP request to a node, and decodes the response into out unless that is nil.
func (n *node) call(method, path string, in, out any) (status int, err error) {
	text, err := json.Marshal(in)
	if err != nil {
		return 0, err
	}
	req, err := http.NewRequest(method, "http://"+n.http+path, bytes.NewReader(text))
	if err != nil {
		return 0, err
	}
	req.SetBasicAuth("admin", "public")
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	all, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 == 2 && out != nil {
		err = json.Unmarshal(all, out)
	}
	return resp.StatusCode, err
}

func (n *node) status() (s api.ClusterStatus, err error) {
	code, err := n.call("GET", "/api/node/cluster", nil, &s)
	if err == nil && code != 200 {
		err = fmt.Errorf("status %d", code)
	}
	return s, err
}

// member returns a node's entry in a cluster status.
func member(s api.ClusterStatus, of *node) (m api.ClusterMember) {
	for _, m := range s.Members {
		if m.Name == of.name {
			return m
		}
	}
	return m
}

// metric reads one metric from /metrics.
func (n *node) metric(name string) (v float64, err error) {
	resp, err := client.Get("http://" + n.http + "/metrics")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if text, is := strings.CutPrefix(lines.Text(), name+" "); is {
			v, err = strconv.ParseFloat(text, 64)
			if err != nil {
				return 0, err
			}
		}
	}
	return v, lines.Err()
}

// awaitCluster waits until the nodes form one cluster with all links up.
func (b *bench) awaitCluster(nodes ...*node) error {
	for _, n := range nodes {
		last := ""
		_, err := b.wait(n.name+" is in the cluster", time.Minute, time.Now(), func() bool {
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
			return fmt.Errorf("%w: %s\n%s", err, last, n.output.String())
		}
	}
	return nil
}

// usage returns each node's resident memory in bytes and CPU time in seconds.
func usage(nodes []*node) (memory, cpu []float64, err error) {
	for _, n := range nodes {
		u, err := proc.Read(n.process.Cmd.Process.Pid)
		if err != nil {
			return nil, nil, err
		}
		memory, cpu = append(memory, float64(u.RSSKB*1024)), append(cpu, u.CPU.Seconds())
	}
	return memory, cpu, nil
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
	head, err := c.r.ReadByte()
	if err != nil {
		return nil, err
	}
	size := 0
	for shift := 0; ; shift += 7 {
		d, err := c.r.ReadByte()
		if err != nil {
			return nil, err
		}
		size |= int(d&0x7f) << shift
		if d < 0x80 {
			break
		}
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c.r, body); err != nil {
		return nil, err
	}
	if packet.Type(head>>4) != want {
		return nil, fmt.Errorf("got a packet of type %d, want %d", head>>4, want)
	}
	return body, nil
}
