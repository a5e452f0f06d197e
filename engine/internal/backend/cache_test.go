package backend

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

func publishing(topic string) permission.Request {
	return permission.Request{Name: topic, Action: permission.ActionPublish}
}

func TestCacheEvictsItsOldestDecision(t *testing.T) {
	for _, size := range []int{1, maxUnindexed, maxUnindexed + 1, 100} {
		var c Cache
		for i := range 200 {
			c.Remember(publishing(fmt.Sprint(i)), i%2 == 0, 1, 0, size)
		}
		for i := range 200 {
			allow, found, _ := c.LookUp(publishing(fmt.Sprint(i)), 0, 0, nil)
			if isRecent := i >= 200-size; found != isRecent || found && allow != (i%2 == 0) {
				t.Errorf("size %d, decision %d: found %t, allowed %t", size, i, found, allow)
			}
		}
		if index := c.p.Load().decisions.index; index != nil && len(index) != size {
			t.Errorf("size %d: %d entries in the index", size, len(index))
		}
	}
}

// BenchmarkDecisions is a decision about a topic that the cache does not have, among as many as it has by default.
func BenchmarkDecisions(b *testing.B) {
	var x content
	topics := make([]string, 4096)
	for i := range topics {
		topics[i] = fmt.Sprintf("site/g%02d/d%05d/temp", i/1000, i)
	}
	for i := 0; b.Loop(); i++ {
		key := x.keyOf(publishing(topics[i%len(topics)]))
		if x.decisions.find(key) != nil {
			b.Fatalf("%q is remembered", key.topic)
		}
		x.decisions.put(decision{decisionKey: key}, 32)
	}
}
