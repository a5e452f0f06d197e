package retainsync

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

func isPaused(k *Peer, topic string, now time.Duration) bool {
	leaf := hashtree.LeafOf(digest.Text(topic))
	return k.pausedLeaves(leaf/hashtree.BucketLeaves, int64(now)) == 1<<(leaf%hashtree.BucketLeaves)
}

func TestPauseDoublesUpToItsLimit(t *testing.T) {
	k, now := newPair(t)[0].peer, time.Duration(0)
	for _, seconds := range []time.Duration{10, 20, 40, 80, 160, 320, 600, 600} {
		k.NoteArrival(int64(now), "topic", Refused, NoFailure)
		k.NoteArrival(int64(now+time.Second), "topic", Refused, NoFailure) // a refusal during the pause does not extend it
		now += seconds * time.Second
		if !isPaused(k, "topic", now-1) || isPaused(k, "topic", now) {
			t.Fatalf("the pause does not last %d s", seconds)
		}
	}
}

func TestRefusedLeafIsSkippedUntilItsPauseEnds(t *testing.T) {
	for name, endPause := range map[string]func(*testNode){
		"expiry": func(n *testNode) { n.now += int64(minRefusalPause) },
		"retry":  func(n *testNode) { n.peer.Retry() },
	} {
		for i, role := range []string{"initiator", "responder"} {
			t.Run(name+" on the "+role, func(t *testing.T) {
				nodes := newPair(t)
				full, stamp := nodes[i], hlc.Timestamp{Time: hlc.TimeOf(testWall)}
				compare := func() {
					for range 10 {
						nodes[0].peer.Compare(nodes[0])
						nodes[0].work(8)
						nodes[1].work(8)
					}
				}
				full.limit = 1
				full.merge(row{key: "first", stamp: stamp})
				full.other.merge(row{key: "second", stamp: stamp})
				compare()
				full.limit = 0
				compare()
				if full.rows["second"] != nil {
					t.Fatal("the leaf was compared during its pause")
				}
				endPause(full)
				compare()
				if full.rows["second"] == nil || len(full.peer.refused) > 0 {
					t.Errorf("got the row %v and the backoffs %v, want a row and no backoff", full.rows["second"], full.peer.refused)
				}
			})
		}
	}
}
