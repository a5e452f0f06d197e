//go:build linux && integration

package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestMain is a relay in place of the tests when TestRelay starts it so.
func TestMain(m *testing.M) {
	if at := os.Getenv("MQLOAD_RELAY"); at != "" {
		fmt.Fprintln(os.Stderr, serveRelay(at))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestRelay(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "MQLOAD_RELAY=127.0.0.1:0")
	p := testkit.Start(t, cmd)
	address, err := p.Match(&p.Stdout, `relay (\S+)\n`)
	testkit.Must(t, err)
	tg := target{addr: netip.MustParseAddrPort(address), pids: []int{cmd.Process.Pid}}
	for _, version := range []byte{4, 5} {
		tg.version = version
		for _, sc := range []string{"p2p-q0", "p2p-q1", "p2p-q2", "fanout100-q1", "fanin", "shared", "wildcard:total=1000", "latency:stuck=1"} {
			runClean(t, sc, tg)
		}
	}
}

// TestCompany runs an engine that has more to do than the messages measured.
func TestCompany(t *testing.T) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := e.EnableRetainer(engine.RetainerOptions{}); err != nil {
		t.Fatal(err)
	}
	d, err := transport.New(e, transport.Options{})
	if err != nil {
		t.Fatal(err)
	}
	socket, err := d.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	l, err := e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
	if err != nil {
		t.Fatal(err)
	}
	if err := socket.Serve(l); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- e.Run(t.Context()) }()
	t.Cleanup(func() {
		err := errors.Join(<-ended, e.Close(context.Background()), d.Close(context.Background()))
		if err != nil {
			t.Error(err)
		}
	})
	tg := target{addr: netip.MustParseAddrPort(socket.Addr().String()), version: 4}
	for _, sc := range []string{"latency:stuck=2", "latency:qos=1,stuck=1", "latency:retained=5000", "p2p:n=2,retained=5000,pace=20000", "retained:n=1000",
		"conns:n=20,topics=3,size=20000", "visits:n=50"} {
		runClean(t, sc, tg)
	}

	// This engine has a fixed window of 32. The backlog that a delay leaves must not count as lost.
	for _, sc := range []string{"burst:n=5,delay=50", "burst:n=5,work=20", "burst:n=5,qos=2,flush=50"} {
		if r := runClean(t, sc, tg); r.MostInflight == 0 || r.MostInflight > 32 {
			t.Errorf("%s: got %d messages in flight, want 1 to 32", sc, r.MostInflight)
		}
	}

	// A persistent subscriber's session must outlive its connection, and be deleted after the run.
	for _, tg.version = range []byte{4, 5} {
		run := &traffic{plan: p2p(1, 1, stampLen, 1), target: tg}
		run.plan.persistent = true
		testkit.Must(t, run.open())
		run.lp.closeAll()
		if !hasSession(t, tg) {
			t.Errorf("MQTT %d: the subscriber's session ended with its connection", tg.version)
		}
		runClean(t, "persistent-q1", tg)
		if hasSession(t, tg) {
			t.Errorf("MQTT %d: the subscriber's session is left after the run", tg.version)
		}
	}
}

// hasSession reports whether the broker has a session for the first subscriber.
func hasSession(t *testing.T, tg target) bool {
	t.Helper()
	lp, err := newLoop()
	testkit.Must(t, err)
	defer lp.closeAll()
	tg.persistent = true
	c, err := lp.dial(tg, trafficClientID("s", 0))
	testkit.Must(t, err)
	var connack []byte
	c.packet = func(first byte, body []byte) error {
		connack = slices.Clone(body)
		return checkConnack(first, body)
	}
	if ok, err := lp.until(time.Now().Add(setupLimit), func() bool { return connack != nil }); !ok {
		t.Fatal(orTimeout(err, "connecting"))
	}
	return connack[0] == 1
}

func runClean(t *testing.T, scenario string, tg target) result {
	t.Helper()
	sp, err := parseSpec(scenario)
	if err != nil {
		t.Fatal(err)
	}
	r, err := sp.run(tg, options{warmup: 50 * time.Millisecond, duration: 100 * time.Millisecond})
	if err != nil || r.faults() != "" || r.Count == 0 {
		t.Errorf("%s, MQTT %d: %d messages, %v, faults: %s", scenario, tg.version, r.Count, err, r.faults())
	}
	return r
}
