package simulation

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// All nodes are told to stop together, so each tries to hand its sessions to nodes that are stopping too.
func TestAllNodesStopAtOnce(t *testing.T) {
	simulateWith(t, testkit.RandomSeed(t), plainMix(map[string]string{"cluster.replication.copies": "1", "log.level": "info"}), func(w *world) {
		for range 3 {
			w.awaitBusy(w.members[0])
			restart := w.beginFault(outage, w.members[0], "shutdown with all other nodes", func() {
				for _, m := range w.members {
					m.start()
				}
			})
			for _, m := range w.members {
				m.Process.Terminate()
			}
			for _, m := range w.members {
				m.Stop()
			}
			restart()
			w.awaitSettled()
			time.Sleep(answerTime + spreadTime) // the devices return
		}
		for line := range strings.Lines(w.log.String()) {
			if strings.Contains(line, "this node is back") && strings.Contains(line, context.DeadlineExceeded.Error()) {
				w.t.Errorf("a node has waited for the whole handover timeout: %s", line)
			}
		}
	})
}

// A node still answers calls for a moment after it has closed its journal. A clean start that it confirmed then would leave the old
// session in the journal.
func TestCleanStartsDuringShutdown(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		const devices = 100
		home, next, _ := w.leaderFirst()
		for i := range devices {
			w.connect(home, fmt.Sprint(i), false).Leave()
		}
		time.Sleep(answerTime)
		home.Disk.SyncTime.Store(int64(maxLag / 2))
		var wg sync.WaitGroup
		for i := range devices {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 5 * time.Millisecond)
				w.announceOnline(next, fmt.Sprint(i))
			})
		}
		w.shutDownNode(home)()
		wg.Wait()
		w.awaitCalm()
		if strings.Contains(w.log.String(), "persistent session replaced") {
			w.t.Error("a session has outlasted the clean start of its client")
		}
	})
}

// Another node adopts the journal of a node that has left, and sends again whatever that journal still has for other nodes.
func TestLeaveRepeatsNoMessage(t *testing.T) {
	runNodes(t, 1, mix{nodes: 4}, func(w *world) {
		leaving := w.members[3]
		s, p := w.connect(w.members[0], "s", true), w.connect(leaving, "p", true)
		s.subscribe("t", 1)
		p.publish("t", 1, "once")
		s.want("t", "once")
		p.Leave()
		w.remove(leaving)
		time.Sleep(time.Minute)
		w.collect(0, s)
	})
}

// The other node sends again whatever the stopping node has stored but not acknowledged.
func TestRestartRepeatsNoMessage(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		const messages = 200
		other, home, _ := w.leaderFirst()
		s, p := w.connect(home, "s", false), w.connect(other, "p", true)
		s.subscribe("t", 1)
		s.Leave()
		var publishing sync.WaitGroup
		for i := range messages {
			publishing.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				p.publish("t", 1, i)
			})
		}
		time.Sleep(50 * time.Millisecond)
		w.shutDownNode(home)()
		publishing.Wait()
		w.awaitCalm()
		w.collect(messages, w.connect(home, "s", false))
	})
}

func TestRestartWithSlowDiskLogsPossibleRepeats(t *testing.T) {
	runCluster(t, 1, map[string]string{"cluster.replication.copies": "1", "log.level": "info"}, func(w *world) {
		other, home, _ := w.leaderFirst()
		s, p := w.connect(home, "s", false), w.connect(other, "p", true)
		s.subscribe("t", 1)
		s.Leave()
		time.Sleep(time.Second)
		home.Disk.SyncTime.Store(int64(1500 * time.Millisecond))
		var publishing sync.WaitGroup
		for i := range 100 { // throughout the shutdown
			publishing.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Millisecond)
				p.publish("t", 1, i)
			})
		}
		restart := w.shutDownNode(home)
		w.Heal()
		restart()
		publishing.Wait()
		if !strings.Contains(w.log.String(), "QoS 1 messages may be repeated") {
			w.t.Error("the node has not logged its missing acknowledgments")
		}
	})
}
