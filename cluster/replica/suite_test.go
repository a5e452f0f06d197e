package replica

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// converting is an empty, plain journal that has three copies when Start returns.
type converting struct {
	*Journal
	engine.StoreClient
	c    *cluster
	done atomic.Bool
}

func (s *converting) Start(client engine.StoreClient) {
	s.StoreClient = client
	s.Journal.Start(s)
	s.c.place(&queue{Journal: s.Journal}, s.c.ids...)
	s.done.Store(true)
}

// Rewrite does not call the suite, which holds a lock during Start.
func (s *converting) Rewrite(before engine.Position) bool {
	return !s.done.Load() || s.StoreClient.Rewrite(before)
}

// medium is three copies. Either the owner restarts after a power loss of all nodes, or each store is opened by the next
// node as a guest.
func medium(adopt bool) func(t testing.TB) *storetest.Medium {
	return func(t testing.TB) *storetest.Medium {
		c := newCluster(t, 3, 1)
		c.options.SegmentSize = 4 << 10
		opens, host := 0, "a"
		return &storetest.Medium{
			Open: func() engine.Store {
				c.startAll()
				open := c.lead
				if adopt && opens > 0 {
					open, host = c.adopt, c.ids[opens%3]
				}
				j, err := open(host)
				if err != nil {
					t.Fatalf("%v%s", err, c.describe())
				}
				if opens++; opens == 1 {
					return &converting{Journal: j, c: c}
				}
				return j
			},
			Crash: func(s engine.Store, random func(int) int) {
				c.rand = rand.New(rand.NewPCG(uint64(random(1000)), 0))
				for _, id := range c.ids {
					if id == host || !adopt {
						c.powerLoss(id)
					}
				}
				_ = s.Close()
			},
			Fail: func(_ engine.Store, err error) { c.disks[host].set(func(d *disk) { d.fail = err }) },
		}
	}
}

func TestStoreSuite(t *testing.T) {
	t.Run("owner", func(t *testing.T) { storetest.RunIn(t, testkit.Bubble, medium(false)) })
	t.Run("guests", func(t *testing.T) { storetest.RunIn(t, testkit.Bubble, medium(true)) })
}

func TestStoreHistories(t *testing.T) {
	for seed := range uint64(20) {
		testkit.Bubble(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			storetest.History(t, medium(seed%2 == 0)(t), func(_ string, n int) int { return r.IntN(n) })
		})
	}
}
