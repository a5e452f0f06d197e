package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

func TestLivezFailsWhileAnEventLoopIsStuck(t *testing.T) {
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off", "node.event_loops": "2"})
	log := &testkit.Log{}
	n, err := Start(t.Context(), Options{Settings: settings, Output: log})
	testkit.Must(t, err)
	defer n.Close(context.Background())
	livez := func() int {
		w := httptest.NewRecorder()
		n.httpHandler(impl.API).ServeHTTP(w, httptest.NewRequest("GET", "/livez", nil))
		return w.Code
	}
	if got := livez(); got != 200 {
		t.Fatalf("healthy: got %d", got)
	}

	entered := make(chan struct{})
	stuck, release := context.WithCancel(t.Context())
	defer release()
	n.engine.AddHooks("block", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		if m.Topic == "block" {
			close(entered)
			<-stuck.Done()
		}
		return false, packet.Success
	}})
	client, err := testclient.Dial(n.Addr("mqtt:tcp external"), packet.Connect{ClientID: "pump", CleanStart: true})
	testkit.Must(t, err)
	defer client.Leave()
	testkit.Must(t, client.Publish("block", 0, false, ""))
	<-entered
	testkit.Eventually(t, "the loop is busy", func() bool { return n.driver.BusyFor() > 10*time.Millisecond })
	testkit.Eventually(t, "/livez fails", func() bool {
		for range stuckAfter {
			n.liveness.check()
		}
		return livez() == 503 && strings.Contains(log.String(), "event loop is stuck")
	})
	release()
	testkit.Eventually(t, "/livez succeeds again", func() bool { return livez() == 200 })
	testkit.Eventually(t, "the loop is parked", func() bool { return n.driver.BusyFor() == 0 })
}

// A loop that is slow, but answers within stuckAfter checks, is alive however much time passes between the checks.
func TestSlowEventLoopIsAlive(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		answered := false
		l := &liveness{log: slog.New(slog.DiscardHandler), scheduler: new(periodic.Scheduler), busyFor: func() time.Duration { return 0 }, probe: func() func() bool {
			answered = false
			return func() bool { return answered }
		}}
		for range 3 {
			for range stuckAfter {
				l.check()
				time.Sleep(time.Hour) // the machine is suspended
				if err := l.err(); err != nil {
					t.Fatal(err)
				}
			}
			answered = true
		}
	})
}

func TestWatchdogStopsWhileAnEventLoopIsStuck(t *testing.T) {
	name := fmt.Sprintf("@lacewing-test-%d", os.Getpid())
	socket, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	testkit.Must(t, err)
	defer syscall.Close(socket)
	testkit.Must(t, syscall.Bind(socket, &syscall.SockaddrUnix{Name: name}))
	t.Setenv("NOTIFY_SOCKET", name)
	t.Setenv("WATCHDOG_USEC", "14000000")
	supervisor := host.NewNotifier()
	defer supervisor.Close()
	testkit.Bubble(t, func(t *testing.T) {
		var stuck atomic.Bool
		n := &Node{}
		n.liveness.log = slog.New(slog.DiscardHandler)
		n.liveness.probe = func() func() bool { return func() bool { return !stuck.Load() } }
		n.liveness.scheduler, n.liveness.busyFor = new(periodic.Scheduler), func() time.Duration { return 0 }
		go n.liveness.run(t.Context())
		go n.feedWatchdog(supervisor, t.Context().Done())
		fed := func() (fed bool) {
			synctest.Sleep(40 * time.Second)
			for {
				if _, err := syscall.Read(socket, make([]byte, 64)); err != nil {
					return fed
				}
				fed = true
			}
		}
		for _, s := range []bool{false, true, false} {
			stuck.Store(s)
			fed()
			if got := fed(); got == s {
				t.Errorf("stuck %t: watchdog fed %t", s, got)
			}
		}
	})
}

// A loop that gets stuck during a rest fails the first request after stuckAfter seconds. One that the pause of the process has interrupted does not.
func TestLoopGetsStuckDuringARest(t *testing.T) {
	for _, c := range []struct {
		name           string
		after          time.Duration
		answers, fails bool
	}{
		{"slow", 28 * time.Second, false, false},
		{"stuck", 30 * time.Second, false, true},
		{"stuck beyond the next poll", 70 * time.Second, false, true},
		{"paused", 40 * time.Second, true, false},
	} {
		testkit.RunBubble(t, c.name, func(t *testing.T) {
			var since atomic.Pointer[time.Time]
			l := &liveness{log: slog.New(slog.DiscardHandler), scheduler: new(periodic.Scheduler)}
			l.probe = func() func() bool {
				isAnswered := since.Load() == nil || c.answers
				return func() bool { return isAnswered }
			}
			l.busyFor = func() time.Duration { return time.Since(*cmp.Or(since.Load(), new(time.Now()))) }
			go l.run(t.Context())
			l.scheduler.Settle()
			synctest.Sleep(periodic.Linger)
			l.scheduler.Settle()
			synctest.Sleep(periodic.Until(time.Minute) + time.Minute + 5*time.Second)
			since.Store(new(time.Now()))
			if synctest.Sleep(c.after); (l.err() != nil) != c.fails {
				t.Errorf("got %v", l.err())
			}
		})
	}
}
