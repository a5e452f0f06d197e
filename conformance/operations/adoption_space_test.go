package operations

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The stores are too full for the queues of a lost node. Its guest keeps them through every operation, and nothing is dropped.
func TestGuestKeepsWhatDoesNotFit(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const queues, messages = 4, 70
		cl := clustertest.Simulated.New(t, 4, "store.max_bytes=12MB", "store.segment_size=256KB", "cluster.replication.copies=3")
		nodes, fourth := cl.Nodes[:3], cl.Nodes[3]
		cl.SetSeeds(nodes...)
		cl.Start(nodes...)
		cl.AwaitCopies(3, nodes...)
		var subscribers []*clustertest.Subscriber
		for _, n := range nodes {
			publisher := n.Connect("publisher")
			for i := range queues {
				topic := fmt.Sprint(n.Host, "/", i)
				s := n.NewSubscriber(topic, topic)
				s.Close()
				subscribers = append(subscribers, s)
				for k := range messages {
					testkit.Must(t, publisher.Publish(topic, 2, false, fmt.Sprintf("%-34000s", fmt.Sprint(topic, ":", k))))
				}
			}
			publisher.Leave()
		}
		wantGuest := func(n *clustertest.Node, homes int) {
			t.Helper()
			n.AwaitReplication("all homes are served and replicated", func(r api.Replication) bool {
				for _, h := range r.Homes {
					if h.UnderReplicated || h.State != api.HomeServing && h.State != api.HomeAdopted {
						return false
					}
				}
				return r.SafeToStop && len(r.Homes) >= homes
			})
		}

		lost := nodes[2]
		cl.Destroy(lost)
		nodes[0].AwaitAlert(`lacks \d+ MB .* stay replicated in the adopted home`)
		var reasons []api.HomeWaitReason
		for _, n := range nodes[:2] {
			status, err := n.Status()
			testkit.Must(t, err)
			for _, h := range status.Replication.Homes {
				if h.Wait != nil {
					reasons = append(reasons, h.Wait.Reason)
				}
			}
		}
		if len(reasons) != 1 || reasons[0] != api.WaitsForStoreSpace {
			t.Errorf("the adopted home waits for %v, want %s", reasons, api.WaitsForStoreSpace)
		}
		lost.Set("store.max_bytes=2MB") // so that the queues stay where they are
		cl.Start(lost)
		for _, n := range nodes {
			wantGuest(n, 4)
			if dropped := n.Metric("emqx_messages_dropped"); dropped != "0" {
				t.Errorf("%s has dropped %s messages", n.Name, dropped)
			}
		}
		download, err := apiclient.Stream(nodes[0].API().Lacewing.CreateBackup(t.Context(), nil))
		testkit.Must(t, err)
		file, err := io.ReadAll(download)
		testkit.Must(t, err)
		testkit.Must(t, download.Close())
		nodes[0].WantCtl(fmt.Sprint(3*queues*messages, " queued"), "restore", "--check", testkit.WriteFile(t, filepath.Join(t.TempDir(), "backup"), file))
		for _, n := range nodes {
			cl.Restart(n)
			for _, n := range nodes {
				wantGuest(n, 4)
			}
		}
		fourth.Set("store.max_bytes=2MB")
		cl.Start(fourth)
		wantGuest(fourth, 5)
		cl.Destroy(nodes[1])
		time.Sleep(10 * time.Second)

		for _, s := range subscribers {
			testkit.Eventually(t, s.ID+" is accepted", func() bool { return s.Reconnect(nodes[0]) == nil })
			testkit.Must(t, s.Receive(messages))
			for k, payload := range s.Received {
				if want := fmt.Sprint(s.ID, ":", k); strings.TrimSpace(payload) != want {
					t.Fatalf("got %.30q, want %q", payload, want)
				}
			}
			s.Close()
		}
	})
}
