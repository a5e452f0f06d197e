package engine_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// meteredPages is a store whose page files take a millisecond for each read.
type meteredPages struct {
	*store.Memory
	read atomic.Int64
}

func (s *meteredPages) ReadPageFile(ctx context.Context, file uint64, parts []engine.FilePart) error {
	time.Sleep(time.Millisecond) // in a bubble
	for _, part := range parts {
		s.read.Add(int64(len(part.Data)))
	}
	return s.Memory.ReadPageFile(ctx, file, parts)
}

func TestDevicesThatCatchUpShareTheirScans(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const devices, messages, memory = 60, 30_000, 2 << 20 // the stream is several times as large as the cache
	testkit.Bubble(t, func(t *testing.T) {
		disk := &meteredPages{Memory: store.NewMemory(true)}
		defer disk.Close()
		e, err := engine.New(engine.Options{Store: disk, QueueMemory: memory})
		testkit.Must(t, err)
		defer func() { testkit.Must(t, e.Close(t.Context())) }()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go e.Run(ctx)
		testkit.Must(t, e.Streams().Define([]engine.StreamDefinition{{Name: "s", Filters: []string{"d/#"}}}))
		_, err = e.Streams().Ensure(ctx, "s")
		testkit.Must(t, err)
		var topics []string
		for i := range messages {
			topics = append(topics, fmt.Sprint("d/", i%devices, []string{"", "/a", "-x", "/b/c", "/a", "/a", "/a"}[i%7]))
			_, err := e.Publish(&engine.Message{Topic: topics[i], Payload: fmt.Appendf(nil, "%-100d", i), QoS: 1})
			testkit.Must(t, err)
		}
		time.Sleep(time.Second)
		catchUp := func(filters ...string) {
			var got, want []int
			for q := (engine.StreamQuery{Filters: filters, MaxBytes: 16 << 10}); ; time.Sleep(5 * time.Millisecond) {
				batch, err := e.Streams().Read(ctx, "s", q)
				if size := engine.ScanCacheSize(e); err != nil || size > memory/2 {
					t.Errorf("%s: got %v, with %d bytes in the cache", filters, err, size)
					return
				}
				for _, m := range batch.Messages {
					n, _ := strconv.Atoi(strings.TrimSpace(string(m.Payload)))
					got = append(got, n)
				}
				if q.From = batch.Next; batch.End {
					break
				}
			}
			for i, name := range topics {
				if slices.ContainsFunc(filters, func(f string) bool { return topic.Match(f, name) }) {
					want = append(want, i)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %d messages, want %d", filters, len(got), len(want))
			}
		}
		disk.read.Store(0)
		catchUp("d/0/#")
		one, size := disk.read.Swap(0), e.Backlog().Stats().LiveBytes
		if one > size*5/4 || size < 3*memory/2 {
			t.Errorf("one device has read %d bytes of a stream of %d", one, size)
		}
		var all sync.WaitGroup
		for i := range devices {
			all.Go(func() {
				time.Sleep(time.Duration(i) * 10 * time.Millisecond)
				catchUp([][]string{{fmt.Sprintf("d/%d/#", i)}, {fmt.Sprintf("+/%d/a", i)}, {fmt.Sprint("d/", i), fmt.Sprintf("d/%d/+", i), fmt.Sprintf("d/%d/a", i)}}[i%3]...)
			})
		}
		all.Wait()
		if together := disk.read.Load(); together > 5*one {
			t.Errorf("%d devices have read %d bytes, and one has read %d", devices, together, one)
		}
		time.Sleep(time.Minute)
		if size := engine.ScanCacheSize(e); size != 0 {
			t.Errorf("%d bytes stay in the cache", size)
		}
	})
}

func TestReplayGetsItsShareOfBusySession(t *testing.T) {
	withAndWithoutPages(t, 1, func(t *testing.T, c *streamScene) {
		const backlog, recorded = 300, 500
		r := c.replay("r", 0, "$replay/new/from/#", 1)
		r.subscribe("t", 1)
		r.giveUp()
		want := c.sendNumbers(0, 1, recorded)
		c.send(0, slices.Repeat([]string{"t=busy"}, backlog)...)
		r.enter(0)
		replayed := func() []string {
			return slices.DeleteFunc(slices.Clone(r.got), func(x string) bool { return x == "busy" })
		}
		for sent := backlog; len(replayed()) < recorded; {
			if len(r.got) > 2*(backlog+recorded)+backlog {
				t.Fatalf("%d of %d deliveries were replayed", len(replayed()), len(r.got))
			}
			c.step()
			more := len(r.got) - len(replayed()) + backlog - sent
			c.send(0, slices.Repeat([]string{"t=busy"}, more)...)
			sent += more
		}
		if !slices.Equal(replayed(), want) {
			t.Errorf("got %q", replayed())
		}
	})
}

func TestReplayToClientWithSmallPacketSize(t *testing.T) {
	withAndWithoutPages(t, 1, func(t *testing.T, c *streamScene) {
		fits, large := strings.Repeat("a", 180), strings.Repeat("b", 200)
		c.send(0, "from/x=1", "from/x="+fits, "from/x=2", "from/x="+large, "from/x="+fits, "from/x=3")
		r := c.replayer("r", 0, maxPacket(200))
		c.ask(r, packet.Subscription{Filter: "$replay/all/from/#", QoS: 1})
		c.want(r, "1", fits, "2", fits, "3")
		if n := c.nodes[0].e.Metrics()[engine.OutputTooLarge]; n != 1 || !slices.Equal(r.gaps, []string{"3"}) {
			t.Errorf("got gaps before %q, and %d messages that were too large", r.gaps, n)
		}
	})
}
