package diagnosis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestClockSteps steps the wall clock while a client keeps reconnecting. The alert and the events must behave as if
// nothing had happened, and show their times by the new clock.
func TestClockSteps(t *testing.T) {
	for _, step := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			w := watch(t, false)
			var stepped time.Duration
			base, start := time.Now(), w.Now()
			o := w.m.o
			o.Now = func() time.Time { return testkit.StepWall(base.Add(w.Now().Sub(start)), stepped) }
			w.m = New(o, &admin.Cluster{Queries: admin.Queries{}})
			local := admin.NewLocal(admin.LocalOptions{Name: o.Node, Engine: o.Engine, Config: o.Config})
			log := events.New(events.Options{Node: o.Node, Engine: o.Engine, Config: o.Config, Now: o.Now}, admin.NewCluster(local, nil, nil, o.Logger))
			reconnect := func() { w.say(w.connect("flaky"), &packet.Disconnect{}) }
			w.roundOf(reconnect)

			stepped = step
			alerts := w.round()
			if got := names(alerts); got != "reconnects flaky" {
				t.Fatalf("alerts after the step: got %q, want the reconnects", got)
			}
			if age := o.Now().Sub(alerts[0].Since); age < 0 || age > time.Minute {
				t.Errorf("the alert is %v old, want about 20s", age)
			}
			reconnect()
			w.connect("latest")
			listed, err := log.List(t.Context(), api.ListEventsParams{Kind: new(api.EventKindConnected)})
			testkit.Must(t, err)
			if e := listed.Items; len(e) != 2 || e[0].ClientId != "latest" || e[1].Count != 11 || o.Now().Sub(*e[1].First).Abs() > time.Minute {
				t.Errorf("got events %+v, want the latest client, then 11 recent connects", e)
			}
			for range 8 {
				alerts = w.round()
			}
			if got := names(alerts); got != "" {
				t.Errorf("alerts after the client has stopped reconnecting: %s", got)
			}
		})
	}
}

// TestHistoryAfterClockStep asks for the last hour by a clock that disagrees with the node's.
func TestHistoryAfterClockStep(t *testing.T) {
	caller := time.Date(2026, 5, 6, 7, 0, 0, 0, time.UTC)
	for _, now := range []time.Time{caller.Add(-24 * time.Hour), time.Unix(100, 0)} {
		w := newNode(t, "n0")
		w.m.o.Dir, w.m.o.Now = t.TempDir(), func() time.Time { return now }
		(&historyWriter{m: w.m}).step(t.Context(), false)
		for _, r := range []HistoryRange{{From: caller.Add(-time.Hour)}, {Last: 10 * time.Minute}, {}} {
			r.Figures = []string{"connections"}
			h, err := w.m.History(t.Context(), r)
			if err != nil {
				t.Fatalf("at %v, %+v: %v", now, r, err)
			}
			if values := h.Series[0].Values; h.From.After(now) || values[len(values)-1].IsNull() {
				t.Errorf("at %v, %+v: got %v from %v, want a series that ends with the current value", now, r, values, h.From)
			}
		}
		testkit.Must(t, w.m.history.Load().Close())
	}
}

func TestAlarmsBecomeAlerts(t *testing.T) {
	for _, c := range []struct {
		id, severity string
		kind         api.TroubleKind
		want         api.TroubleSeverity
	}{
		{"memory_limit", "warning", api.TroubleKindMemoryHigh, api.Critical},
		{"sessions_lost", "error", api.TroubleKindAlarm, api.Critical},
		{"store_nearly_full", "warning", api.TroubleKindDiskFull, api.Warning},
		{"something_new", "", api.TroubleKindAlarm, api.Warning},
	} {
		w := watch(t, false)
		w.e.Alarms().Raise(engine.Alarm{ID: c.id, Severity: c.severity, Title: "Title", Summary: "summary"})
		if got := w.m.activeAlerts(); len(got) != 1 || got[0].Kind != c.kind || got[0].Severity != c.want || got[0].Message != "Title: summary." {
			t.Errorf("%s: got %+v, want one %s alert of kind %s", c.id, got, c.want, c.kind)
		}
	}
}

func TestAlarmsHaveKnownAlertKinds(t *testing.T) {
	for _, d := range alarm.All() {
		if !slices.Contains(order, api.TroubleKind(d.Alert)) {
			t.Errorf("%s has the alert kind %q, which does not exist", d.ID(), d.Alert)
		}
	}
}

func TestAlarmsHideTheirEffects(t *testing.T) {
	w := watch(t, false)
	w.m.activity.remoteSeen.Store(true)
	for _, c := range []struct{ raised, want string }{
		{"memory_limit process_memory_high_watermark system_memory_high_watermark", "memory_high"},
		{"process_memory_high_watermark system_memory_high_watermark", "memory_high"},
		{"cluster_no_leader disk_hung." + w.m.o.Node, "disk_fault"},
		{"cluster_no_leader disk_hung.other", "no_majority disk_fault"},
		{"store_failed queue_high_watermark.client queue_high_watermark.$node/outbox/web_hook", "alarm"},
	} {
		for id := range strings.FieldsSeq(c.raised) {
			w.e.Alarms().Raise(engine.Alarm{ID: id, Severity: "error"})
		}
		var kinds []string
		for _, a := range w.m.activeAlerts() {
			kinds = append(kinds, string(a.Kind))
		}
		if got := strings.Join(kinds, " "); got != c.want {
			t.Errorf("%s: got the alerts %q, want %q", c.raised, got, c.want)
		}
		for id := range strings.FieldsSeq(c.raised) {
			w.e.Alarms().Clear(id)
		}
	}
}
