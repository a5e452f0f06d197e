//go:build linux

// Command clusterbench measures replicated clusters, fleets of devices, queues, streams, persisted acknowledgments, an idle node
// and more cores. It starts nodes built from this source tree on loopback.
//
//	go run ./tools/clusterbench [-rounds 3] [-seconds 1.5] [-parts compare,idle]
//
// README.md describes the parts, and docs/reference/performance.md has the results.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// bench is one run.
type bench struct {
	ctx             context.Context
	rounds          int
	seconds         time.Duration
	sessions        int // the clients of eachClient and publishForEach
	queueGB         float64
	publishers      []int
	rates           []int
	payload         int
	idleTime        time.Duration
	work            string // directory for the binaries and the nodes' data
	program, mqload string

	baseline, rabbitMQ, nats, mosquitto, flashMQ string  // the programs that run beside Lacewing, or ""
	helpers                                      []*node // further processes that those programs need

	devices              int
	scale                float64 // of the fleets in the broadcast parts
	fleetDir, profileDir string
	traits               *traits
	storm                *stormOptions
	pair                 *pairOptions
	fleetRows            []fleetRow
}

// part is what -parts can name.
type part struct {
	name string
	run  func() error
}

// hasDevices reports whether the named part connects a fleet of devices from this process.
func hasDevices(part string) bool {
	family, _, _ := strings.Cut(part, "-")
	return slices.Contains([]string{"fleet", "broadcast", "pair"}, family)
}

// numbersFlag defines a flag with a list of numbers.
func numbersFlag(name, what string, numbers ...int) *[]int {
	flag.Func(name, fmt.Sprintf("comma-separated `numbers` of %s (default %v)", what, numbers), func(list string) error {
		numbers = nil
		for field := range strings.SplitSeq(list, ",") {
			n, err := strconv.Atoi(field)
			if err != nil || n < 1 || n > 10000 {
				return fmt.Errorf("%q is not a number from 1 to 10000", field)
			}
			numbers = append(numbers, n)
		}
		return nil
	})
	return &numbers
}

func main() {
	dir := flag.String("dir", "", "parent `directory` for the nodes' data (default: a temporary directory)")
	rounds := flag.Int("rounds", 3, "number of rounds for each measurement")
	seconds := flag.Float64("seconds", 1.5, "length of each messaging round, in seconds")
	queueGB := flag.Float64("queue-gb", 20, "size in the parts long-queue and long-stream, in GB")
	parts := flag.String("parts", "compare", "comma-separated parts to run")
	program := flag.String("program", "", "`path` of the Lacewing binary (default: build it from this source tree)")
	baseline := flag.String("baseline", "", "`path` of another Lacewing binary, for the fleet parts and the parts compare, idle, quiet, queue-rates and stream-rates")
	rabbitMQ := flag.String("rabbitmq", "", "`path` of rabbitmq-server, for the parts compare, queue-rates and stream-rates")
	nats := flag.String("nats", "", "`path` of nats-server, for the parts compare, idle, queue-rates and stream-rates")
	mosquitto := flag.String("mosquitto", "", "`path` of mosquitto, for the parts idle, quiet, fleet-storm, fleet-singles, broadcast-connected and broadcast-return")
	flashMQ := flag.String("flashmq", "", "`path` of FlashMQ, for the parts broadcast-connected and broadcast-return")
	scale := flag.Float64("scale", 1, "`factor` for the number of devices in the parts whose names begin with broadcast- or pair-")
	idleTime := flag.Duration("idle", 30*time.Second, "length of each round in the parts idle and quiet, and keep-alive interval in the part connected")
	payload := flag.Int("payload", 64, "payload size in the part durable, in bytes")
	devices := flag.Int("devices", 100_000, "number of devices in the fleet parts and in the part connected")
	fleetDir := flag.String("fleet", "", "`directory` in which the fleet parts store the enrolled nodes, and find them in later runs")
	profileDir := flag.String("profile", "", "`directory` in which the fleet parts save the nodes' logs, heap profiles, and CPU profiles of -seconds")
	publishers := numbersFlag("publishers", "publishers in the part durable", 1, 64, 1024)
	rates := numbersFlag("rates", "messages per second in the part fleet-singles", 300, 1000, 3000)
	traits, storm, pair := traitFlags(), stormFlags(), pairFlags()
	flag.Parse()
	if slices.ContainsFunc(strings.Split(*parts, ","), hasDevices) {
		debug.SetGCPercent(800) // the devices should leave the CPUs to the nodes
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b := &bench{ctx: ctx, rounds: *rounds, seconds: time.Duration(*seconds * float64(time.Second)), queueGB: *queueGB}
	b.program, b.baseline, b.rabbitMQ, b.nats, b.mosquitto = *program, *baseline, *rabbitMQ, *nats, *mosquitto
	b.publishers, b.rates, b.payload, b.idleTime = *publishers, *rates, *payload, *idleTime
	b.devices, b.fleetDir, b.profileDir = *devices, *fleetDir, *profileDir
	b.traits, b.storm, b.pair = traits, storm, pair
	b.flashMQ = *flashMQ
	b.scale = *scale
	if err := b.run(*dir, strings.Split(*parts, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "clusterbench:", err)
		os.Exit(1)
	}
}

func (b *bench) run(dir string, parts []string) (err error) {
	if b.storm.witness != "" {
		return b.runWitness(dir)
	}
	all := []part{
		{"compare", b.compare}, {"long-queue", b.longQueue}, {"queue-rates", b.queueRates}, {"stream-rates", b.streamRates}, {"long-stream", b.longStream},
		{"durable", b.durable}, {"idle", b.idle}, {"quiet", b.quiet}, {"scaling", b.scaling}, {"connected", b.connected},
		b.fleetPart("fleet-enroll", (*fleet).measureEnrolling), b.fleetPart("fleet-start", (*fleet).measureStart),
		b.fleetPart("fleet-restart", (*fleet).measureRestart), b.fleetPart("fleet-loss", (*fleet).measureLoss),
		b.fleetPart("fleet-replace", (*fleet).measureReplacement),
		b.fleetPart("fleet-storm", (*fleet).measureStorm), b.fleetPart("fleet-outage", (*fleet).measureOutage),
		b.fleetPart("fleet-singles", (*fleet).measureSingles), b.fleetPart("fleet-hurried", (*fleet).measureHurried),
	}
	all = slices.Concat(all, b.broadcastParts(), b.pairParts())
	for _, p := range parts {
		if !slices.ContainsFunc(all, func(a part) bool { return a.name == p }) {
			return fmt.Errorf("-parts: unknown part %q", p)
		}
	}
	if b.rounds < 1 || b.seconds <= 0 || b.payload < 1 || b.idleTime <= 0 {
		return errors.New("-rounds, -seconds, -payload and -idle must be positive")
	}
	if b.devices < minDevices {
		return fmt.Errorf("-devices must be at least %d", minDevices)
	}
	if b.profileDir != "" {
		if err := os.MkdirAll(b.profileDir, 0o700); err != nil {
			return err
		}
	}
	if b.work, err = os.MkdirTemp(dir, "clusterbench-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.work)) }()
	if err := b.traits.prepare(b.work); err != nil {
		return err
	}
	b.mqload = filepath.Join(b.work, "mqload")
	builds := map[string]string{}
	if slices.ContainsFunc(parts, func(p string) bool { return p != "connected" && p != "quiet" && !hasDevices(p) }) {
		builds[b.mqload] = "./tools/mqload"
	}
	if slices.Contains(parts, "quiet") {
		builds[b.healthProgram()] = "./packaging/health"
	}
	if b.program == "" && !slices.Equal(parts, []string{"connected"}) {
		b.program = filepath.Join(b.work, "lacewing")
		builds[b.program] = "."
	}
	for path, pkg := range builds {
		if err := testkit.GoBuild(testkit.Target{Package: pkg, Static: true}, path); err != nil {
			return err
		}
	}
	fmt.Printf("%d CPUs, %s, nodes and clients on loopback, medians (minimum to maximum) of %d rounds\n", runtime.NumCPU(), runtime.Version(), b.rounds)
	defer b.printFleetTable()
	for _, p := range all {
		if !slices.Contains(parts, p.name) {
			continue
		}
		begin := time.Now()
		if err := p.run(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		fmt.Printf("  (%s: %v)\n", p.name, time.Since(begin).Round(time.Second))
	}
	return nil
}

// wait polls ok until it returns true, and returns the time since begin. Long waits poll less often.
func (b *bench) wait(what string, within time.Duration, begin time.Time, ok func() bool) (time.Duration, error) {
	for end := time.Now().Add(within); ; time.Sleep(max(5*time.Millisecond, min(time.Since(begin)/100, time.Second/4))) {
		if err := b.ctx.Err(); err != nil {
			return 0, err
		}
		if ok() {
			return time.Since(begin), nil
		}
		if time.Now().After(end) {
			return 0, fmt.Errorf("timed out after %v waiting until %s", within, what)
		}
	}
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// medianOf returns the median of one value of the samples.
func medianOf[T any](samples []T, value func(T) float64) float64 {
	var values []float64
	for _, s := range samples {
		values = append(values, value(s))
	}
	return median(values)
}

// spread formats the median, minimum and maximum.
func spread(v []float64, format string) string {
	return fmt.Sprintf(format+" ("+format+" to "+format+")", median(v), slices.Min(v), slices.Max(v))
}
