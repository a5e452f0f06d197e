//go:build integration && linux

package command

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node must reject queued messages before it exceeds its memory limit, keep serving connected clients, start again
// within the limit, and accept messages again once the queues have been delivered.
func TestQueuedMessagesStayWithinTheMemoryLimit(t *testing.T) {
	const limitMB, sessions, batch = 200, 500, 500
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir(), "store.queue_memory": "0"})
	var node *testkit.Process
	var address string
	start := func() {
		cmd := exec.Command(testkit.Lacewing(t), testkit.SetFlags(settings)...)
		cmd.Env = append(os.Environ(), testkit.DefaultGC, fmt.Sprintf("GOMEMLIMIT=%dMiB", limitMB))
		node = testkit.Start(t, cmd)
		var err error
		address, err = node.Address("mqtt:tcp external")
		testkit.Must(t, err)
	}
	checkPeak := func(when string) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", node.Cmd.Process.Pid))
		testkit.Must(t, err)
		kB := func(field string) int {
			n, err := strconv.Atoi(string(regexp.MustCompile(field + `:\s*(\d+)`).FindSubmatch(status)[1]))
			testkit.Must(t, err)
			return n
		}
		peak := (kB("VmHWM") - kB("RssFile")) >> 10 // the kernel can evict the program's own pages
		t.Logf("%s: peak of %d MB", when, peak)
		if peak > limitMB {
			t.Errorf("%s: the node used %d MB, want at most %d", when, peak, limitMB)
		}
	}
	dial := func(id string, expiry uint32) *testclient.Client {
		c, err := testclient.Dial(address, packet.Connect{ClientID: id, SessionExpiry: expiry})
		testkit.Must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}

	start()
	for i := range sessions {
		c := dial(fmt.Sprint("device", i), 3600)
		testkit.Must(t, c.Subscribe(fmt.Sprint("to/", i), 1))
		c.Leave()
	}
	publisher, payload := dial("publisher", 0), strings.Repeat("x", 1000)
	queued, total := make([]int, sessions), 0
	for rejected := false; !rejected; {
		if total > limitMB<<10 {
			t.Fatalf("%d messages were accepted and none was rejected", total)
		}
		var waits []func() error
		for i := range batch {
			waits = append(waits, publisher.Begin(fmt.Sprint("to/", i%sessions), 1, false, payload))
		}
		for i, wait := range waits {
			if err := wait(); errors.Is(err, packet.QuotaExceeded) {
				rejected = true
			} else {
				testkit.Must(t, err)
				queued[i%sessions]++
				total++
			}
		}
	}
	checkPeak(fmt.Sprintf("with %d queued messages", total))
	_, err := node.Match(&node.Stdout, `(id=memory_limit)`)
	testkit.Must(t, err)
	live := dial("live", 3600)
	testkit.Must(t, errors.Join(live.Subscribe("live", 1), publisher.Publish("live", 1, false, "x")))
	_, err = live.Message()
	testkit.Must(t, err)

	node.Kill()
	start()
	checkPeak("after a restart")
	for i, n := range queued[:sessions/2] {
		c := dial(fmt.Sprint("device", i), 3600)
		for range n {
			_, err := c.Message()
			testkit.Must(t, err)
		}
	}
	publisher = dial("publisher", 0)
	testkit.Retry(t, func() error { return publisher.Publish(fmt.Sprint("to/", sessions-1), 1, false, payload) })
}
