package simulation

import (
	"context"
	"strings"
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
