//go:build linux

// Command mqload measures what a delivered message, an idle connection, a subscription or a retained message costs an
// MQTT broker. It also checks that the broker does not lose, duplicate or reorder messages. It runs only on Linux,
// because it uses epoll and /proc. README.md describes the scenarios and the results.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
)

// options holds the limits that apply to every scenario.
type options struct {
	warmup, duration time.Duration
	settle           time.Duration // wait between applying a load and reading the broker's memory
	messages         uint64
}

// instance is part of the client IDs and topics of pairs, so that several processes can load one broker. It is empty by default.
var instance string

// A spec is a kind of scenario with its parameters.
type spec struct {
	name, kind string
	n, m       int // n publishers (or connections, messages, fan-out width), m subscribers
	total      int // number of filters in a wildcard scenario
	topics     int // on which each connection of conns publishes before it is idle
	qos        int
	size       int
	window     int
	rate       int
	persistent int // 1 if the subscribers have persistent sessions
	burst      int // 1 if publishers wait only for their acknowledgments
	ackPolicy
	background
}

// kinds holds the default parameters of each kind of scenario.
var kinds = map[string]spec{
	"p2p":      {n: 50, size: 64, window: 32},
	"fanout":   {n: 100, size: 64, window: 16},
	"fanin":    {n: 200, size: 64, window: 8},
	"shared":   {n: 10, m: 10, size: 64, window: 32},
	"latency":  {n: 50, size: 64, rate: 5000},
	"conns":    {n: 10000, size: 64, window: 16},
	"visits":   {n: 5000, window: 16},
	"wildcard": {n: 10, m: 100, total: 100000, size: 64, window: 32},
	"retained": {n: 50000, size: 64},
}

// A preset is a named scenario.
type preset struct{ name, spec, about string }

// presets are the standard set and the scenarios for persistence and flow control.
var presets = slices.Concat(standard, []preset{
	{"persistent-q1", "p2p:n=10,qos=1,window=16,persistent=1", "10 pairs with persistent subscribers, QoS 1, 16 messages in flight each"},
	{"persistent-q1-w1", "p2p:n=1,qos=1,window=1,persistent=1", "1 pair with a persistent subscriber, QoS 1, one message in flight"},
	{"burst", "fanin:n=2000,qos=1,size=200,window=10,burst=1", "2000 devices empty their buffers for 1 subscriber"},
	{"distant", "fanin:n=100,qos=1,size=200,window=100,delay=10,burst=1", "1 subscriber that is 10 ms away"},
	{"batching", "fanin:n=20,qos=1,size=200,rate=20,flush=10000", "20 msg/s for 1 subscriber that acknowledges every 10 s"},
	{"slow-device", "p2p:n=1,qos=1,size=200,window=1000,work=100", "1 subscriber that handles 10 msg/s"},
})

// standard is the standard set, in the order it is run.
var standard = []preset{
	{"p2p-q0", "p2p:qos=0", "50 pairs, 32 messages in flight each"},
	{"p2p-q0-w1", "p2p:n=200,qos=0,window=1", "200 pairs, one message in flight each: nothing to batch"},
	{"p2p-q0-4k", "p2p:qos=0,size=4096,window=8", "50 pairs, 4 KiB payload"},
	{"p2p-q1", "p2p:qos=1,window=16", "50 pairs, QoS 1"},
	{"p2p-q2", "p2p:qos=2,window=16", "50 pairs, QoS 2"},
	{"fanout100-q0", "fanout:n=100,qos=0", "1 publisher, 100 subscribers"},
	{"fanout100-q1", "fanout:n=100,qos=1", "as above, with QoS 1"},
	{"fanout1000-q0", "fanout:n=1000,qos=0,window=8", "1 publisher, 1000 subscribers"},
	{"fanout1000-q1", "fanout:n=1000,qos=1,window=8", "as above, with QoS 1"},
	{"fanin", "fanin:qos=0", "200 publishers, 1 wildcard subscriber"},
	{"shared", "shared:qos=1", "10 publishers, a shared subscription with 10 members, QoS 1"},
	{"latency", "latency:qos=0", "50 pairs, open loop, 5000 msg/s"},
	{"latency-q1", "latency:qos=1", "as above, with QoS 1"},
	{"wildcard", "wildcard:qos=0", "100 000 filters over 100 clients, random topics"},
	{"retained", "retained", "50 000 retained messages delivered to a new subscriber"},
	{"conns", "conns", "10 000 idle connections"},
}

// parseSpec reads "kind-or-preset[:key=value,…]".
func parseSpec(s string) (spec, error) {
	head, params, _ := strings.Cut(s, ":")
	sp, ok := kinds[head]
	sp.kind = head
	if !ok {
		for _, p := range presets {
			if p.name == head {
				base, err := parseSpec(p.spec)
				if err != nil {
					return sp, err
				}
				sp, ok = base, true
			}
		}
	}
	if !ok {
		return sp, fmt.Errorf("unknown scenario %q (see -list)", head)
	}
	sp.name = s
	fields := map[string]*int{"n": &sp.n, "m": &sp.m, "total": &sp.total, "topics": &sp.topics, "qos": &sp.qos,
		"size": &sp.size, "window": &sp.window, "rate": &sp.rate, "persistent": &sp.persistent,
		"burst": &sp.burst, "delay": &sp.delay, "work": &sp.work, "flush": &sp.flush,
		"stuck": &sp.stuck, "retained": &sp.retained, "pace": &sp.pace}
	if params != "" {
		for kv := range strings.SplitSeq(params, ",") {
			key, value, _ := strings.Cut(kv, "=")
			field, known := fields[key]
			v, err := strconv.Atoi(value)
			if !known || err != nil || v < 0 {
				return sp, fmt.Errorf("scenario %q: invalid parameter %q", s, kv)
			}
			*field = v
		}
	}
	switch {
	case sp.qos > 2:
		return sp, fmt.Errorf("scenario %q: qos must be 0, 1 or 2", s)
	case sp.persistent > 1, sp.persistent == 1 && (sp.kind == "conns" || sp.kind == "visits" || sp.kind == "retained"):
		return sp, fmt.Errorf("scenario %q: persistent must be 0, or 1 in a messaging scenario", s)
	case sp.kind != "conns" && sp.kind != "visits" && sp.size < stampLen:
		return sp, fmt.Errorf("scenario %q: size must be at least %d", s, stampLen)
	case sp.burst > 1:
		return sp, fmt.Errorf("scenario %q: burst must be 0 or 1", s)
	case sp.qos == 0 && (sp.burst == 1 || sp.ackPolicy != ackPolicy{}):
		return sp, fmt.Errorf("scenario %q: burst, delay, work and flush need qos 1 or 2", s)
	case sp.window > 30000:
		return sp, fmt.Errorf("scenario %q: window must be at most 30000", s)
	case sp.n == 0, sp.window == 0 && sp.rate == 0 && sp.kind != "conns" && sp.kind != "retained":
		return sp, fmt.Errorf("scenario %q: n, and window or rate, must be positive", s)
	}
	return sp, nil
}

func (sp spec) run(tg target, o options) (r result, err error) {
	runTag = rand.Uint32()
	qos := byte(sp.qos)
	var p plan
	switch sp.kind {
	case "conns":
		return runConns(tg, sp, o)
	case "visits":
		return runVisits(tg, sp.n, sp.window)
	case "retained":
		return runRetained(tg, sp.n, sp.size, o)
	case "p2p", "latency":
		p = p2p(sp.n, qos, sp.size, sp.window)
	case "fanout":
		p = fanout(sp.n, qos, sp.size, sp.window)
	case "fanin":
		p = fanin(sp.n, qos, sp.size, sp.window)
	case "shared":
		p = shared(sp.n, sp.m, qos, sp.size, sp.window)
	case "wildcard":
		p = wildcard(sp.n, sp.m, sp.total, qos, sp.size, sp.window)
	}
	p.rate, p.persistent, p.background = sp.rate, sp.persistent == 1, sp.background
	p.burst, p.ackPolicy = sp.burst == 1, sp.ackPolicy
	return runTraffic(tg, p, o)
}

// result is the outcome of one run of a scenario, printed as one line of JSON. CPU times are per delivered message, or
// per connection.
type result struct {
	Scenario    string  `json:"scenario"`
	Broker      string  `json:"broker"`
	Version     int     `json:"mqtt"`
	Unit        string  `json:"unit"`
	Count       uint64  `json:"count"`
	Seconds     float64 `json:"seconds"`
	Rate        float64 `json:"rate"` // Unit per second
	CPUus       float64 `json:"cpu_us"`
	CPUuserUs   float64 `json:"cpu_user_us"`
	CPUsysUs    float64 `json:"cpu_sys_us"`
	CPUpct      float64 `json:"cpu_pct"`
	GenCPUus    float64 `json:"gen_cpu_us"`
	GenCPUpct   float64 `json:"gen_cpu_pct"`
	OtherPct    float64 `json:"other_pct"` // CPU the rest of the machine used; 100 is one core
	RSSBeforeKB int64   `json:"rss_before_kb"`
	RSSPeakKB   int64   `json:"rss_peak_kb"`
	BytesPer    float64 `json:"bytes_per,omitempty"` // memory for one BytesUnit
	BytesUnit   string  `json:"bytes_unit,omitempty"`
	SetupRate   float64 `json:"setup_rate,omitempty"`
	SetupUnit   string  `json:"setup_unit,omitempty"`
	P50us       float64 `json:"p50_us,omitempty"`
	P99us       float64 `json:"p99_us,omitempty"`
	P999us      float64 `json:"p999_us,omitempty"`
	MaxUs       float64 `json:"max_us,omitempty"`
	Lost        int64   `json:"lost"`
	Unacked     int64   `json:"unacked"`
	Duplicates  uint64  `json:"duplicates"`
	Reordered   uint64  `json:"reordered"`
	Misrouted   uint64  `json:"misrouted"`
	BadPackets  uint64  `json:"bad"`
	Error       string  `json:"error,omitempty"`

	// These are set only for a burst, and for subscribers that delay their acknowledgments.
	Delivered    float64 `json:"delivered,omitempty"` // relative to the messages that the broker acknowledged meanwhile
	Backlog      int64   `json:"backlog,omitempty"`   // acknowledged but undelivered when the measurement ended
	MostInflight int     `json:"most_inflight,omitempty"`
}

// faults describes the failed delivery checks. It returns "" if all passed.
func (r result) faults() string {
	if r.Error != "" {
		return "ERROR " + r.Error
	}
	var s []string
	for _, f := range []struct {
		name string
		n    int64
	}{{"lost", r.Lost}, {"unacked", r.Unacked}, {"dup", int64(r.Duplicates)},
		{"reordered", int64(r.Reordered)}, {"misrouted", int64(r.Misrouted)}, {"bad", int64(r.BadPackets)}} {
		if f.n != 0 {
			s = append(s, fmt.Sprintf("%s %d", f.name, f.n))
		}
	}
	return strings.Join(s, ", ")
}

func main() {
	var (
		addr     = flag.String("addr", "127.0.0.1:1883", "broker address as `ip:port`")
		name     = flag.String("name", "", "broker name in the output (default: its address)")
		to       = flag.String("to", "", "connect subscribers to a second node at `ip:port`; publishers use -addr")
		version  = flag.Int("v", 4, "protocol version: 4 (3.1.1) or 5")
		duration = durationFlag("d", 3*time.Second, "`duration` of the measurement")
		warmup   = durationFlag("warmup", 500*time.Millisecond, "`duration` of the warm-up before the measurement")
		settle   = durationFlag("settle", time.Second, "`duration` to wait after applying a load before reading the broker's memory")
		messages = flag.Uint64("messages", 0, "stop after sending this many messages (0: no limit)")
		quiet    = durationFlag("quiet", 0, "wait up to this `duration` for an idle machine before each scenario")
		jsonOnly = flag.Bool("json", false, "print JSON lines only, no table")
		useTLS   = flag.Bool("tls", false, "connect with TLS, without verifying the certificate")
		useWS    = flag.Bool("ws", false, "connect with WebSocket (with -tls: secure WebSocket)")
		path     = flag.String("path", "/mqtt", "with -ws: the request path")
		password = flag.String("password", "", "log in as the user mqload with this password")
		list     = flag.Bool("list", false, "list the scenarios and exit")
		report   = flag.Bool("report", false, "read JSON lines from files or standard input, and print medians and ratios")
		base     = flag.String("base", "", "with -report: the broker that ratios are relative to (default: the first)")
		markdown = flag.Bool("markdown", false, "with -report: print markdown tables")
		short    = flag.Bool("short", false, "with -report: print one table of CPU time, with a row per scenario")
		relayAt  = flag.String("relay", "", "run the baseline relay on `ip:port` (see README.md)")
	)
	flag.Func("instance", "a `number` for each of several processes that run p2p or latency on one broker", func(s string) error {
		n, err := strconv.ParseUint(s, 10, 16)
		instance = fmt.Sprint(n, "-")
		return err
	})
	var pids pidList
	flag.Var(&pids, "pid", "comma-separated process `IDs` of the broker, whose CPU time and memory are added up")
	flag.Var(&pids, "to-pid", "more process `IDs`, as for -pid")
	flag.Usage = func() {
		fmt.Fprintf(os.Stderr, "usage: mqload [flags] scenario…\n       mqload -report [file…]\nA scenario is std, or a name from -list with optional parameters, such as p2p-q1:size=1024,window=4.\n")
		flag.PrintDefaults()
	}
	flag.Parse()

	switch {
	case *list:
		printList()
		return
	case *report:
		check(runReport(flag.Args(), *base, *markdown, *short))
		return
	case *relayAt != "":
		check(serveRelay(*relayAt))
		return
	case flag.NArg() == 0, *version != 4 && *version != 5:
		flag.Usage()
		os.Exit(2)
	}
	ap, err := netip.ParseAddrPort(*addr)
	check(err)
	tg := target{name: *name, addr: ap, pids: pids, version: byte(*version), password: *password,
		tls: *useTLS, ws: *useWS, path: *path}
	if tg.name == "" {
		tg.name = *addr
	}
	if *to != "" {
		tg.to, err = netip.ParseAddrPort(*to)
		check(err)
	}
	var specs []spec
	for _, arg := range flag.Args() {
		names := []string{arg}
		if arg == "std" {
			names = names[:0]
			for _, p := range standard {
				names = append(names, p.name)
			}
		}
		for _, n := range names {
			sp, err := parseSpec(n)
			check(err)
			specs = append(specs, sp)
		}
	}

	debug.SetGCPercent(1000) // mqload allocates little; leave the CPUs to the broker
	o := options{warmup: *warmup, duration: *duration, settle: *settle, messages: *messages}
	var all []result
	failed := false
	for _, sp := range specs {
		waitQuiet(*quiet)
		r, err := sp.run(tg, o)
		r.Scenario, r.Broker, r.Version = sp.name, tg.name, *version
		if err != nil {
			r.Error = err.Error()
		}
		failed = failed || r.faults() != ""
		line, err := json.Marshal(r)
		check(err)
		fmt.Println(string(line))
		all = append(all, r)
	}
	if !*jsonOnly {
		printTables(os.Stdout, all, "", false)
	}
	if failed {
		os.Exit(1)
	}
}

// pidList is a flag that collects process IDs. It ignores 0 and repeated IDs.
type pidList []int

func (l *pidList) String() string { return fmt.Sprint([]int(*l)) }

func (l *pidList) Set(text string) error {
	for field := range strings.SplitSeq(text, ",") {
		pid, err := strconv.Atoi(field)
		if err != nil || pid < 0 {
			return fmt.Errorf("%q is not a process ID", field)
		}
		if pid != 0 && !slices.Contains(*l, pid) {
			*l = append(*l, pid)
		}
	}
	return nil
}

// durationFlag is like [flag.Duration], but also accepts the units of Lacewing's configuration file, such as 7d.
func durationFlag(name string, value time.Duration, usage string) *time.Duration {
	flag.Var((*durationValue)(&value), name, usage)
	return &value
}

type durationValue time.Duration

func (v *durationValue) String() string { return time.Duration(*v).String() }

func (v *durationValue) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil {
		if d, err = config.ParseDuration(text); err != nil {
			return err
		}
	}
	*v = durationValue(d)
	return nil
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "mqload:", err)
		os.Exit(2)
	}
}

func printList() {
	fmt.Println("standard set:")
	for i, p := range presets {
		if i == len(standard) {
			fmt.Println("persistent sessions and flow control:")
		}
		fmt.Printf("  %-16s %-40s %s\n", p.name, p.spec, p.about)
	}
	fmt.Println("kinds and their defaults:")
	var names []string
	for k := range kinds {
		names = append(names, k)
	}
	sort.Strings(names)
	for _, k := range names {
		s := kinds[k]
		fmt.Printf("  %-15s n=%d m=%d total=%d qos=%d size=%d window=%d rate=%d\n", k, s.n, s.m, s.total, s.qos, s.size, s.window, s.rate)
	}
}
