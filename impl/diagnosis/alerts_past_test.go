package diagnosis

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPastAlerts(t *testing.T) {
	dir := t.TempDir()
	start := func() (*world, *historyWriter) {
		w := newNode(t, "n0")
		w.m.o.Dir = dir
		k := &historyWriter{m: w.m}
		k.step(t.Context(), false)
		t.Cleanup(func() { testkit.Must(t, w.m.history.Load().Close()) })
		return w, k
	}
	want := func(w *world, count int) {
		t.Helper()
		if got, err := w.m.PastTroubles(t.Context(), 0); err != nil || len(got.Items) != count {
			t.Fatalf("got %+v, %v; want %d past alerts", got, err, count)
		}
	}
	w, k := start()
	alarms := w.m.o.Engine.Alarms()
	alarms.Raise(alarm.BackupFailed.New("the disk is full"))
	k.step(t.Context(), false)
	admin.SetAlarm(alarms, alarm.BackupFailed.New("another summary"))
	k.step(t.Context(), false)
	want(w, 0)
	alarms.Clear(alarm.BackupFailed.ID())
	alarms.Raise(alarm.NodeDown.NewFor("n1", "only between two steps"))
	alarms.Clear(alarm.NodeDown.IDFor("n1"))
	alarms.Raise(alarm.AuditLog.New("until the restart"))
	k.step(t.Context(), false)
	k.step(t.Context(), false)
	want(w, 2)

	w, _ = start()
	want(w, 3)
	h, err := w.m.History(t.Context(), HistoryRange{})
	testkit.Must(t, err)
	for _, text := range []string{"alert: Node n1 is down", "resolved: The last full backup failed"} {
		if !slices.ContainsFunc(h.Marks, func(m api.Mark) bool { return m.Text == text }) {
			t.Errorf("no mark %q in %+v", text, h.Marks)
		}
	}
	testkit.WriteFile(t, filepath.Join(dir, pastAlertsFile), []byte("[{"))
	w, _ = start()
	want(w, 0)
}

func TestPastAlertsAreLimited(t *testing.T) {
	var p pastAlerts
	now := time.Now()
	brief := []api.Trouble{{Kind: api.TroubleKindNodeAway}}
	for i := range 2 * maxPastAlerts {
		brief = append(brief, api.Trouble{Kind: api.TroubleKindReconnects, ClientId: new(fmt.Sprintf("%-2000d", i))})
	}
	p.update(now, nil, brief)
	if all := p.list(); len(all) != maxPastAlerts || all[0].Kind != api.TroubleKindNodeAway || len(*all[1].ClientId) != maxAlertText {
		t.Errorf("got %d alerts, beginning with %+v", len(all), all[:2])
	}
	p.update(now.Add(history.Keep+time.Second), nil, nil)
	if n := len(p.list()); n != 0 {
		t.Errorf("%d alerts are older than a week", n)
	}
}

func TestAlertHasOneCause(t *testing.T) {
	m := newNode(t, "n0").m
	const pgx = "failed to connect to `user=root database=mqtt`: 10.0.0.1:5432 (db): "
	for chain, want := range map[string]string{
		pgx + "failed SASL auth: FATAL: password authentication failed":                                                                                       "password authentication failed",
		pgx + "dial error: dial tcp 10.0.0.1:5432: connect: connection refused [::1]:5432 (db): dial error: dial tcp [::1]:5432: connect: connection refused": "connection refused",
		`Post "http://db/in": read tcp 10.0.0.2:1->10.0.0.1:80: read: connection reset by peer`:                                                               "connection reset by peer",
		`sink db: ERROR: relation "t" does not exist`:                                                                                                         `relation "t" does not exist`,
		"rows stay queued: dial tcp 10.0.0.1:80: i/o timeout":                                                                                                 "rows stay queued: i/o timeout",
		"to fix it, run: lacewing ctl sinks list":                                                                                                             "to fix it, run: lacewing ctl sinks list",
	} {
		a := alarm.PluginAway.NewFor("sink db cannot write", "plugin rule_engine: "+chain)
		if got := m.AlertOf(a).Message; got != "Sink db cannot write: "+want+"." {
			t.Errorf("%s: got %q, want the cause %q", chain, got, want)
		}
	}
}
