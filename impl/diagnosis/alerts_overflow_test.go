package diagnosis

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBriefOverflowRaisesAlert(t *testing.T) {
	const byLength = "reached its limit of 5 messages (zone.external.max_mqueue_len)"
	const fixed = " Its in-flight window is full, and is fixed by zone.external.max_inflight = 2."
	for _, c := range []struct {
		name        string
		clients     int
		zone        func(*engine.Zone)
		alert, want string
	}{
		{"length", 1, func(*engine.Zone) {}, "queue_full s0", "The client's queue " + byLength + ", and dropped 3 acknowledged messages." + fixed},
		{"size", 1, func(z *engine.Zone) { z.MaxQueueBytes, z.AdaptInflight = 20, true }, "queue_full s0",
			"The client's queue reached its limit of 20 bytes (mqtt.session.max_queue_bytes), and dropped 6 acknowledged messages."},
		{"many clients", 1002, func(*engine.Zone) {}, "queue_full",
			`The queues of more than 1000 clients dropped 3006 acknowledged messages. The client "s0" lost the most (3) when its queue ` + byLength + "." + fixed},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, z := watch(t, false), engine.DefaultZone()
			var log testkit.Log
			w.m.o.Logger = slog.New(slog.NewTextHandler(&log, nil))
			z.MaxInflight, z.MaxQueueLen = 2, 5
			c.zone(&z)
			testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
			for i := range c.clients {
				s := w.connect(fmt.Sprint("s", i))
				w.subscribe(fmt.Sprint("s", i), "t", 1)
				for n := range 20 { // the QoS 0 messages are dropped too, but were never acknowledged
					_, err := w.e.Publish(&engine.Message{Topic: "t", Payload: []byte("123456789"), QoS: packet.QoS(n % 2)})
					testkit.Must(t, err)
				}
				s.Close()
			}
			for range engine.OverflowRetention/sampleInterval - 1 {
				if got := w.round(); names(got) != c.alert || got[0].Message != c.want {
					t.Fatalf("got %+v, want %s: %s", got, c.alert, c.want)
				}
			}
			w.Pass(w.e, time.Second)
			if got := names(w.round()); got != "" {
				t.Errorf("got %s after ten minutes, want no alert", got)
			}
			if got, want := strings.Count(log.String(), "dropped acknowledged messages"), min(c.clients, fewClients); got != want {
				t.Errorf("got %d log lines, want %d", got, want)
			}
		})
	}
}

func TestSlowConsumerAlertNamesFixedWindow(t *testing.T) {
	w := watch(t, false)
	s := w.connect("s", func(c *packet.Connect) { c.Version, c.ReceiveMaximum = packet.V5, 1 })
	w.subscribe("s", "t", 1)
	for range 8 {
		w.roundOf(func() {
			for range 10 {
				_, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1})
				testkit.Must(t, err)
			}
			if m, ok := s.Next().(*packet.Publish); ok {
				w.say(s, &packet.Ack{Kind: packet.TypePuback, PacketID: m.PacketID})
			}
		})
	}
	if got := w.m.activeAlerts(); names(got) != "slow_consumer s" || !strings.Contains(got[0].Message, "Receive Maximum of 1.") {
		t.Errorf("got %+v, want a slow consumer with its Receive Maximum", got)
	}
	for _, wantStopped := range []bool{false, false, false, true} {
		if got := w.round()[0].Message; strings.Contains(got, "not consuming") != wantStopped {
			t.Errorf("got %q, want the client to count as stopped: %v", got, wantStopped)
		}
	}
}

func TestAlertNamesMemberThatHoldsJobs(t *testing.T) {
	for _, c := range []struct {
		name, id, filter string
		retry            time.Duration
		offline          bool
		want             string
	}{
		{"hung", "w", "$share/g/t", 0, false, `"lacewing ctl sessions delete w"`},
		{"killed", "w", "$share/g/t", 0, true, "The offline client has not acknowledged 3 of"},
		{"with resends", "w", "$share/g/t", 15 * time.Second, false, "The client has not acknowledged 3 of"},
		{"unsafe ID", "w;x", "$share/g/t", 0, false, "sessions delete CLIENTID"},
		{"no group", "w", "t", 0, false, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, z := watch(t, false), engine.DefaultZone()
			z.RetryInterval = c.retry
			testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
			s := w.connect(c.id, func(p *packet.Connect) {
				p.Version = packet.V311
				p.CleanStart = false
			})
			w.subscribe(c.id, c.filter, 1)
			for range 3 {
				_, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1})
				testkit.Must(t, err)
			}
			if c.offline {
				s.Close()
			}
			for range longHeld/sampleInterval - 1 {
				if got := names(w.round()); got != "" {
					t.Fatalf("got %s within a minute, want no alert", got)
				}
			}
			got := w.round()
			if c.want == "" && len(got) > 0 {
				t.Errorf("got %+v, want no alert", got)
			}
			if c.want != "" && (names(got) != "slow_consumer "+c.id || !strings.Contains(got[0].Message, c.want)) {
				t.Errorf("got %+v, want an alert with %s", got, c.want)
			}
		})
	}
}
