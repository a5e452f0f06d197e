//go:build linux

// Command idle measures what a broker costs while it has no clients. It starts Lacewing, nats-server and mosquitto side
// by side with their default settings, on loopback ports, and prints the medians of several rounds as a Markdown table.
//
//	go run ./tools/idle [-rounds 3] [-d 30s] [LACEWING-BINARY ...]
//
// Without arguments, it builds Lacewing from this tree as a release does. nats-server and mosquitto must be on the PATH
// or in /usr/sbin. Debian has a package of each.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

func main() {
	rounds := flag.Int("rounds", 3, "number of rounds")
	length := flag.Duration("d", 30*time.Second, "duration of a round; idle CPU time is measured after the first third")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, flag.Args(), *rounds, *length); err != nil {
		fmt.Fprintln(os.Stderr, "idle:", err)
		os.Exit(1)
	}
}

// broker is a program to measure, with its results.
type broker struct {
	program string
	args    func(data, port string) []string // port is a free port for clients
	samples []sample
}

// sample is the result of one round. Sizes are in MB.
type sample struct{ binary, resident, anonymous, idlePercent, totalMillis float64 }

// lacewingArgs opens all default listeners, on loopback.
func lacewingArgs(data, port string) []string {
	return testkit.SetFlags(map[string]string{
		"node.data_dir": data, "listener.tcp.external": "127.0.0.1:" + port, "listener.tcp.internal": "127.0.0.1:0",
		"listener.ssl.external": "127.0.0.1:0", "listener.ws.external": "127.0.0.1:0", "listener.wss.external": "127.0.0.1:0",
		"management.listener.http": "127.0.0.1:0", "dashboard.listener.http": "127.0.0.1:0", "cluster.listen": "127.0.0.1:0",
	})
}

func run(ctx context.Context, binaries []string, rounds int, length time.Duration) (err error) {
	if rounds < 1 || length < time.Second {
		return errors.New("-rounds must be at least 1, and -d at least 1s")
	}
	others := []*broker{
		{program: "nats-server", args: func(_, port string) []string { return []string{"-a", "127.0.0.1", "-p", port} }},
		{program: "mosquitto", args: func(_, port string) []string { return []string{"-p", port} }}, // loopback only
	}
	for _, b := range others {
		name := b.program
		if b.program, err = exec.LookPath(name); err != nil {
			if b.program, err = exec.LookPath("/usr/sbin/" + name); err != nil {
				return fmt.Errorf("%s is not installed; on Debian, run: apt-get install %[1]s", name)
			}
		}
	}
	work, err := os.MkdirTemp("", "lacewing-idle-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	if len(binaries) == 0 {
		binaries = []string{filepath.Join(work, "lacewing")}
		if err := testkit.GoBuild(testkit.Target{Package: ".", Static: true}, binaries[0]); err != nil {
			return err
		}
	}
	var brokers []*broker
	for _, binary := range binaries {
		brokers = append(brokers, &broker{program: binary, args: lacewingArgs})
	}
	brokers = append(brokers, others...)
	for range rounds {
		results := make(chan error)
		for _, b := range brokers {
			go func() { results <- b.measure(ctx, work, length) }()
		}
		for range brokers {
			err = errors.Join(err, <-results)
		}
		if err != nil {
			return err
		}
	}
	printTable(brokers, length)
	return nil
}

// measure runs the broker for one round and records a sample.
func (b *broker) measure(ctx context.Context, work string, length time.Duration) error {
	file, err := os.Stat(b.program)
	if err != nil {
		return err
	}
	data, err := os.MkdirTemp(work, "data")
	if err != nil {
		return err
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	cmd := exec.Command(b.program, b.args(data, port)...)
	cmd.Env = []string{} // a variable such as GOGC would change the result
	p, err := testkit.Launch(cmd)
	if err != nil {
		return err
	}
	defer func() {
		_ = cmd.Process.Kill() // it may have exited
		<-p.Done()
	}()
	readAfter := func(d time.Duration) (proc.Usage, error) {
		select {
		case <-ctx.Done():
			return proc.Usage{}, ctx.Err()
		case <-p.Done():
			return proc.Usage{}, fmt.Errorf("%s exited: %s\n%s", b.program, cmd.ProcessState, &p.Output)
		case <-time.After(d):
			return proc.Read(cmd.Process.Pid)
		}
	}
	settled, err := readAfter(length / 3)
	if err != nil {
		return err
	}
	idle := length - length/3
	end, err := readAfter(idle)
	if err != nil {
		return err
	}
	anonymous, err := proc.Anonymous(cmd.Process.Pid)
	if err != nil {
		return err
	}
	if err := testkit.Listening("tcp", "127.0.0.1:"+port)(); err != nil {
		return fmt.Errorf("%s does not accept connections: %w", b.program, err)
	}
	const mb, kib = 1e6, 1024
	b.samples = append(b.samples, sample{
		binary: float64(file.Size()) / mb, resident: float64(end.RSSKB) * kib / mb, anonymous: float64(anonymous) * kib / mb,
		idlePercent: 100 * (end.CPU - settled.CPU).Seconds() / idle.Seconds(), totalMillis: 1000 * end.CPU.Seconds(),
	})
	return nil
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	_, port, err := net.SplitHostPort(l.Addr().String())
	return port, errors.Join(err, l.Close())
}

func printTable(brokers []*broker, length time.Duration) {
	fmt.Printf("| Broker | Binary (MB) | Resident memory (MB) | Of that, anonymous (MB) | Idle CPU (%% of a core) | CPU to start and idle for %v (ms) |\n", length)
	fmt.Println("|---|--:|--:|--:|--:|--:|")
	for _, b := range brokers {
		median := func(value func(sample) float64) float64 {
			var values []float64
			for _, s := range b.samples {
				values = append(values, value(s))
			}
			slices.Sort(values)
			return values[len(values)/2]
		}
		fmt.Printf("| %s | %.1f | %.1f | %.1f | %.2f | %.0f |\n", filepath.Base(b.program), b.samples[0].binary,
			median(func(s sample) float64 { return s.resident }), median(func(s sample) float64 { return s.anonymous }),
			median(func(s sample) float64 { return s.idlePercent }), median(func(s sample) float64 { return s.totalMillis }))
	}
}
