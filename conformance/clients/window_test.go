//go:build integration

package clients

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	paho3 "github.com/eclipse/paho.mqtt.golang"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// These tests guard the default in-flight window with clients that a larger one would break.

func awaitWorker(t *testing.T, b *node.Node) {
	t.Helper()
	testkit.Eventually(t, "the subscription", func() bool { return len(b.Engine().SubscriptionsOf("worker")) > 0 })
}

// queueJobs waits until the client "worker" has subscribed, and publishes n numbered messages. They repeat the given QoS levels.
func queueJobs(t *testing.T, b *node.Node, n int, levels ...packet.QoS) {
	t.Helper()
	awaitWorker(t, b)
	for i := range n {
		_, err := b.Engine().Publish(&engine.Message{Topic: "jobs", Payload: fmt.Append(nil, i), QoS: levels[i%len(levels)]})
		testkit.Must(t, err)
	}
}

func TestMosquittoBridgeGetsEveryMessage(t *testing.T) {
	for name, c := range map[string]struct {
		levels       []packet.QoS
		wantInflight int
	}{
		"QoS 1": {[]packet.QoS{1}, 32},
		"QoS 2": {[]packet.QoS{2}, 20},
		"mixed": {[]packet.QoS{2, 2, 2, 2, 1}, 24},
	} {
		t.Run(name, func(t *testing.T) {
			b, address := broker(t), testkit.Address(t)
			host, port, err := net.SplitHostPort(address)
			testkit.Must(t, err)
			settings := fmt.Appendf(nil, "listener %s %s\nallow_anonymous true\nconnection up\naddress %s\nremote_clientid worker\ntopic jobs in 2\n",
				port, host, b.Addr("mqtt:tcp external"))
			file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "mosquitto.conf"), settings)
			bridge := testkit.Serve(t, exec.Command(testkit.Program(t, "mosquitto"), "-c", file), testkit.Listening("tcp", address))
			subscriber := nodetest.Connect(t, address, "subscriber")
			testkit.Must(t, subscriber.Subscribe("jobs", 0))
			awaitWorker(t, b)

			testkit.Must(t, bridge.Pause())
			const jobs = 200
			queueJobs(t, b, jobs, c.levels...)
			testkit.Eventually(t, fmt.Sprint(c.wantInflight, " messages in flight"), func() bool {
				session, _ := b.Engine().Session("worker")
				return session.Inflight == c.wantInflight
			})
			testkit.Must(t, bridge.Resume())
			for i := range jobs {
				if _, err := subscriber.Message(); err != nil {
					t.Fatalf("got %d of %d messages: %v", i, jobs, err)
				}
			}
		})
	}
}

// Paho runs one handler for each message in flight. Each handler here waits for the acknowledgment of its reply.
func TestPahoHandlersStayWithinTheInitialWindow(t *testing.T) {
	const jobs, window = 900, 32
	b := broker(t)
	var running, surplus, replied atomic.Int32
	backlogReady := make(chan struct{})
	client := paho3.NewClient(paho3.NewClientOptions().AddBroker("tcp://" + b.Addr("mqtt:tcp external")).SetClientID("worker").SetOrderMatters(false))
	wait(t, "connect", client.Connect())
	defer client.Disconnect(100)
	wait(t, "subscribe", client.Subscribe("jobs", 1, func(c paho3.Client, m paho3.Message) {
		if running.Add(1) > window {
			surplus.Add(1)
		}
		defer running.Add(-1)
		<-backlogReady
		if reply := c.Publish("replies", 1, false, m.Payload()); reply.WaitTimeout(testkit.Timeout) && reply.Error() == nil {
			replied.Add(1)
		}
	}))
	queueJobs(t, b, jobs, 1)
	close(backlogReady)
	testkit.Eventually(t, "all replies", func() bool { return replied.Load() == jobs })
	if n := surplus.Load(); n > 0 {
		t.Errorf("%d handlers began while %d others were running, want none", n, window)
	}
}

// MQTT.js accepts only a PINGRESP as a sign of life, and that waits behind the window.
func TestMQTTJSSurvivesSlowPeriod(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	requireMQTTJS(t)
	const jobs = 10_000
	b := broker(t)
	cmd := exec.Command("node", "slowperiod.mjs", "mqtt://"+b.Addr("mqtt:tcp external"), strconv.Itoa(jobs))
	backlogReady, err := cmd.StdinPipe()
	testkit.Must(t, err)
	worker := testkit.Start(t, cmd)
	queueJobs(t, b, jobs, 1)
	testkit.Must(t, backlogReady.Close())
	testkit.Within(t, 3*time.Minute, "the end of the worker", worker.Exited)
	if code, err := worker.Wait(); code != 0 || err != nil {
		t.Errorf("got exit code %d (%v), want 0: %s", code, err, worker.Stderr.String())
	}
}
