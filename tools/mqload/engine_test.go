//go:build linux && integration

package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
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
	tg := target{addr: netip.MustParseAddrPort(address), pid: cmd.Process.Pid}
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
	for _, sc := range []string{"latency:stuck=2", "latency:qos=1,stuck=1", "latency:retained=5000", "p2p:n=2,retained=5000,pace=20000", "retained:n=1000"} {
		r := runClean(t, sc, tg)
		if strings.Contains(sc, "pace") && r.SetupRate > 25000 {
			t.Errorf("%s: read %.0f retained messages a second", sc, r.SetupRate)
		}
	}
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
