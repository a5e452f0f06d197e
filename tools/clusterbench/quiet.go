//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// The part quiet runs all its brokers at the same time. They need so little CPU time that they do not disturb each other.
const (
	quietDevices = 50
	quietRate    = 5 // messages per second
	// quietWarmUp covers the first check of the store, and the timers that the connections have set.
	quietWarmUp = 45 * time.Second
)

// A quietCase is a row of the table.
type quietCase struct {
	name     string
	settings map[string]string // of Lacewing
	publish  func(c *testclient.Client, topic string, round int) error
	visit    func(b *bench, n *node) error // what another program does with Lacewing at each multiple of every
	every    time.Duration
	isNative bool // Lacewing starts with its own defaults instead of the mosquitto.conf
}

var quietCases = []quietCase{
	{name: "Idle"},
	{name: "Idle, memory limit of 256 MB", settings: map[string]string{"node.memory_limit": "256MB"}},
	{name: "Idle, console's port open", settings: map[string]string{"dashboard.listener.http": "127.0.0.1:0"}},
	{name: "Idle, Lacewing's own defaults", isNative: true},
	{name: "The same, with the image's health check", isNative: true, every: 10 * time.Second, visit: (*bench).checkHealth},
	{name: "The same, with a scrape every 15 s", isNative: true, every: 15 * time.Second, visit: (*bench).scrape},
	{name: "5 messages per second, QoS 0", publish: func(c *testclient.Client, topic string, _ int) error {
		return c.Publish(topic, 0, false, `{"temperature":21.5}`)
	}},
	{name: "The same, retained, half with QoS 1", publish: func(c *testclient.Client, topic string, round int) error {
		return c.Publish(topic, packet.QoS(round%2), true, `{"temperature":21.5}`)
	}},
}

// quietCost is what a broker or a cluster has used, per minute. anonymous is its final size in MB.
type quietCost struct{ millis, wakeups, writtenKB, anonymous float64 }

// A quietRun is one broker or cluster with its result.
type quietRun struct {
	row, broker string
	nodes       []*node
	publish     func(round int) error
	visit       func() error
	every       time.Duration
	cost        quietCost
}

// quiet measures brokers whose devices send little or nothing, and idle clusters.
func (b *bench) quiet() error {
	if b.mosquitto == "" {
		return errors.New("the part quiet needs -mosquitto")
	}
	var runs []*quietRun
	defer func() {
		for _, r := range runs {
			kill(r.nodes...)
		}
	}()
	programs := slices.DeleteFunc([]string{b.program, b.baseline}, func(p string) bool { return p == "" })
	for _, program := range programs {
		r, err := b.startIdleCluster(program)
		if runs = append(runs, r); err != nil {
			return err
		}
	}
	for _, c := range quietCases {
		for _, program := range append(slices.Clone(programs), b.mosquitto) {
			r, err := b.startQuiet(c, program)
			if runs = append(runs, r); err != nil {
				return fmt.Errorf("%s, %s: %w", c.name, program, err)
			}
		}
	}
	errs := make([]error, len(runs))
	var wg sync.WaitGroup
	for i, r := range runs {
		wg.Go(func() { errs[i] = b.measureQuiet(r, time.Duration(i)*time.Second/quietRate/time.Duration(len(runs))) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	printQuiet(slices.Concat(runs[len(programs):], runs[:len(programs)]))
	return nil
}

// printQuiet compares each run with the last one of its row.
func printQuiet(runs []*quietRun) {
	fmt.Println("\n| Case | Broker | CPU (ms/min) | Ratio | Wakeups per minute | Ratio | Anonymous memory (MB) | Ratio | Written (KB/min) |")
	fmt.Println("|---|---|--:|--:|--:|--:|--:|--:|--:|")
	reference := map[string]quietCost{}
	for _, r := range runs {
		reference[r.row] = r.cost
	}
	for _, r := range runs {
		c, ref := r.cost, reference[r.row]
		fmt.Printf("| %s | %s | %.1f | %.2f | %.0f | %.2f | %.1f | %.2f | %.0f |\n", r.row, r.broker,
			c.millis, c.millis/ref.millis, c.wakeups, c.wakeups/ref.wakeups, c.anonymous, c.anonymous/ref.anonymous, c.writtenKB)
	}
}

func (b *bench) startIdleCluster(program string) (*quietRun, error) {
	r := &quietRun{row: "Three idle nodes together", broker: filepath.Base(program)}
	nodes, err := b.prepare(3, 3)
	if err != nil {
		return r, err
	}
	for _, n := range nodes {
		n.Program, n.copies = program, 3
		if err := b.start(n); err != nil {
			return r, err
		}
		r.nodes = append(r.nodes, n)
	}
	return r, b.awaitCluster(nodes...)
}

// startQuiet starts a broker, and connects the devices and a subscriber for all of them.
func (b *bench) startQuiet(c quietCase, program string) (*quietRun, error) {
	r := &quietRun{row: c.name, broker: filepath.Base(program)}
	nodes, err := b.prepare(1, 0)
	if err != nil {
		return r, err
	}
	n := nodes[0]
	conf := fmt.Sprintf("listener %s 127.0.0.1\nallow_anonymous true\npersistence true\npersistence_location %s/\n", portOf(n.MQTT), n.Dir)
	if os.Geteuid() == 0 {
		conf += "user root\n"
	}
	if err := writeFiles(n.Dir, map[string]string{"mosquitto.conf": conf}); err != nil {
		return r, err
	}
	args := []string{"-c", filepath.Join(n.Dir, "mosquitto.conf")}
	switch {
	case program == b.mosquitto:
	case c.isNative:
		n.Dir = filepath.Join(n.Dir, "data")
		args = append(defaultArgs(n), "--set", "dashboard.listener.http="+n.HTTP)
		if c.visit != nil {
			r.visit, r.every = func() error { return c.visit(b, n) }, c.every
		}
	default:
		args = slices.Concat([]string{"start"}, args, testkit.SetFlags(c.settings))
	}
	n.Program = program
	cmd := exec.Command(program, args...)
	cmd.Env = []string{} // a variable such as GOGC would change the result
	if err := n.launch(cmd); err != nil {
		return r, err
	}
	r.nodes = nodes
	admits := func() bool {
		probe, err := dial(n.MQTT, "probe")
		if probe != nil {
			_ = probe.Close() // nothing was published
		}
		return err == nil
	}
	if _, err := b.wait("the broker admits clients", time.Minute, time.Now(), admits); err != nil {
		return r, fmt.Errorf("%w\n%s", err, n.Log.String())
	}
	clients := make([]*testclient.Client, quietDevices+1)
	for i := range clients {
		hello := packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("device", i), CleanStart: true, KeepAlive: 3600}
		if clients[i], err = testclient.Dial(n.MQTT, hello); err != nil {
			return r, err
		}
	}
	subscriber := clients[quietDevices]
	if c.publish != nil {
		r.publish = func(round int) error {
			err := c.publish(clients[round%quietDevices], fmt.Sprint("home/", round%quietDevices), round)
			if err == nil {
				_, err = subscriber.Message()
			}
			return err
		}
	}
	return r, subscriber.Subscribe("home/#", 0)
}

// checkHealth runs the image's health check. For the baseline, that is "lacewing ctl health".
func (b *bench) checkHealth(n *node) error {
	cmd := exec.Command(b.healthProgram())
	if n.Program == b.baseline {
		cmd = exec.Command(n.Program, "ctl", "health")
	}
	cmd.Env = []string{"LACEWING_NODE__DATA_DIR=" + n.Dir}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	n.checksCPU += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return nil
}

func (b *bench) healthProgram() string { return filepath.Join(b.work, "lacewing-health") }

// scrape reads the metrics as Prometheus does, with compression and on a connection that stays open.
func (b *bench) scrape(n *node) error {
	response, err := http.Get("http://" + n.HTTP + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close() // opened for reading only
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// measureQuiet begins after a delay, so that the messages of different runs do not coincide.
func (b *bench) measureQuiet(r *quietRun, delay time.Duration) error {
	round, next := 0, time.Now().Add(delay)
	pass := func(d time.Duration) (quietCost, error) {
		for end := next.Add(d); next.Before(end); round++ {
			switch {
			case r.publish != nil:
				next = next.Add(time.Second / quietRate)
			case r.visit != nil:
				next = next.Add(r.every)
			default:
				next = end
			}
			if !periodic.Sleep(b.ctx, time.Until(next)) {
				return quietCost{}, b.ctx.Err()
			}
			var err error
			if r.publish != nil {
				err = r.publish(round)
			} else if r.visit != nil {
				err = r.visit()
			}
			if err != nil {
				return quietCost{}, fmt.Errorf("%s, %s: %w", r.row, r.broker, err)
			}
		}
		return readQuietCost(r.nodes)
	}
	before, err := pass(quietWarmUp)
	if err != nil {
		return err
	}
	after, err := pass(b.idleTime)
	minutes := b.idleTime.Minutes()
	r.cost = quietCost{
		(after.millis - before.millis) / minutes, (after.wakeups - before.wakeups) / minutes, (after.writtenKB - before.writtenKB) / minutes, after.anonymous,
	}
	return err
}

// readQuietCost returns the totals of some processes since their start.
func readQuietCost(nodes []*node) (sum quietCost, err error) {
	for _, n := range nodes {
		pid := n.Process.Cmd.Process.Pid
		u, err1 := proc.Read(pid)
		wakeups, err2 := proc.Wakeups(pid)
		written, err3 := proc.Written(pid)
		anonymous, err4 := proc.Anonymous(pid)
		if err := errors.Join(err1, err2, err3, err4); err != nil {
			return sum, fmt.Errorf("%w\n%s", err, strings.TrimSpace(n.Log.String()))
		}
		sum.millis += 1000 * (u.CPU + n.checksCPU).Seconds()
		sum.wakeups += float64(wakeups)
		sum.writtenKB += float64(written) / 1e3
		sum.anonymous += float64(anonymous) * 1024 / 1e6
	}
	return sum, nil
}
