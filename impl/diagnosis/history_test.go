package diagnosis

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestHistoryOfTwoNodes keeps two nodes for half a minute each, one later than the other, changes a setting of both, and asks one of them.
func TestHistoryOfTwoNodes(t *testing.T) {
	nodes := [2]*world{newNode(t, "n0"), newNode(t, "n1")}
	nodes[0].Peers, nodes[1].Peers = []admin.Node{testnode.Remote{Node: nodes[1].Local}}, []admin.Node{testnode.Remote{Node: nodes[0].Local}}
	nodes[0].Connect("client")
	now := time.Date(2026, 5, 6, 7, 0, 0, 0, time.UTC)
	var writers [2]*historyWriter
	for i, w := range nodes {
		w.m.o.Dir, w.m.o.Now = t.TempDir(), func() time.Time { return now }
		writers[i] = &historyWriter{m: w.m}
	}
	old := nodes[0].m.o.Config()
	next, err := config.Load(old.Table(), config.LoadOptions{Set: []string{"mqtt.max_topic_levels=7"}})
	if err != nil {
		t.Fatal(err)
	}
	for step := range 6 {
		if step == 4 {
			for _, w := range nodes {
				w.m.o.Config = func() *config.Config { return next }
			}
		}
		writers[0].step(t.Context(), false)
		if step >= 3 {
			writers[1].step(t.Context(), false)
		}
		now = now.Add(10 * time.Second)
	}
	now = now.Add(-10 * time.Second)
	h, err := nodes[1].m.History(context.Background(), HistoryRange{Figures: []string{"messages_in", "connections"}, From: now.Add(-50 * time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	if h.Step != 10 || len(h.Series) != 4 || h.Figures[0].Name != "connections" {
		t.Fatalf("got %+v", h)
	}
	var there [4][]bool
	for i, s := range h.Series {
		for _, v := range s.Values {
			there[i] = append(there[i], !v.IsNull())
		}
	}
	first, last := h.Series[0].Values, []bool{false, false, false, true, true, true}
	if v, err := first[5].Get(); err != nil || v != 1 || !slices.Equal(there[1], last) || there[2][0] || !there[2][1] {
		t.Errorf("got %v with values at %v", first, there)
	}
	var marks []string
	for _, m := range h.Marks {
		marks = append(marks, conv.Deref(m.Node)+" "+m.Text)
	}
	if want := []string{"n0@h started, release ", "n1@h started, release ", " mqtt.max_topic_levels changed to 7 (was 0)"}; !slices.Equal(marks, want) {
		t.Errorf("got marks %q, want %q", marks, want)
	}
	off, err := config.Load(old.Table(), config.LoadOptions{Set: []string{historyKey + "=off"}})
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range nodes {
		w.m.o.Config = func() *config.Config { return off }
		writers[i].step(t.Context(), false)
	}
	if _, err := nodes[0].m.History(context.Background(), HistoryRange{}); admin.KindOf(err) != admin.Conflict {
		t.Errorf("with %s=off: got %v", historyKey, err)
	}
}

func TestFiguresHaveOnePlaceEach(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range metrics {
		if seen[f.name] || !f.unit.Valid() || f.text == "" {
			t.Errorf("%s: is there twice, or has no unit or text", f.name)
		}
		seen[f.name] = true
	}
	if len(metrics) > 28 || metrics[0].name != "connections" || metrics[20].name != "held" || metrics[20].unit != api.FigureUnitPerSecond {
		t.Error("the places of figures are in files: new ones go to the end")
	}
}

func TestChartFillsARestButNotAPause(t *testing.T) {
	for name, c := range map[string]struct {
		wait     time.Duration
		wantGaps int
	}{
		"a request during the rest": {40 * time.Second, 0},
		"the end of the rest":       {time.Minute, 0},
		"a pause":                   {2 * time.Minute, 11},
	} {
		for _, shift := range []time.Duration{0, history.Step / 2} { // a rest may end in either half of a step
			testkit.RunBubble(t, name+" after "+shift.String(), func(t *testing.T) {
				w := newNode(t, "n")
				w.m.o.Dir = t.TempDir()
				time.Sleep(periodic.Until(periodic.RestPeriod) + shift)
				k, began := &historyWriter{m: w.m}, time.Now()
				k.step(t.Context(), false)
				defer w.m.history.Load().Close()
				k.planStep()
				time.Sleep(c.wait)
				k.step(t.Context(), true)
				q := historyQuestion{From: began.Round(history.Step), Step: 10, Len: int(c.wait/history.Step) + 1, Figures: []string{"connections"}}
				answer, err := w.m.ownHistory(t.Context(), q)
				testkit.Must(t, err)
				gaps := 0
				for _, v := range answer.Series[0].Values {
					if v.IsNull() {
						gaps++
					}
				}
				if gaps != c.wantGaps {
					t.Errorf("got %d gaps, want %d", gaps, c.wantGaps)
				}
			})
		}
	}
}

func TestRequestRunsPostponedWork(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var scheduler periodic.Scheduler
		scheduler.Settle()
		time.Sleep(periodic.Linger)
		scheduler.Settle()
		time.Sleep(periodic.Until(periodic.RestPeriod))
		var p postponable
		var runs atomic.Int64
		go p.await(t.Context(), &scheduler, 10*time.Second, func(context.Context, bool) { runs.Add(1) })
		for _, step := range []struct {
			wait          time.Duration
			before, after int64
		}{{5 * time.Second, 0, 0}, {20 * time.Second, 0, 1}, {time.Second, 1, 1}, {time.Minute, 1, 1}} {
			synctest.Sleep(step.wait)
			before := runs.Load()
			if p.catchUp(t.Context()); before != step.before || runs.Load() != step.after {
				t.Errorf("got %d and then %d runs, want %+v", before, runs.Load(), step)
			}
		}
	})
}

func TestJoinMarks(t *testing.T) {
	at := time.Unix(1000, 0)
	a, b := "a", "b"
	got := joinMarks([]api.Mark{
		{At: at, Node: &a, Kind: "started", Text: "s"}, {At: at.Add(time.Minute), Node: &a, Kind: "setting", Text: "x"},
		{At: at, Node: &b, Kind: "started", Text: "s"}, {At: at.Add(70 * time.Second), Node: &b, Kind: "setting", Text: "x"},
		{At: at.Add(3 * time.Minute), Node: &b, Kind: "setting", Text: "x"},
	})
	if len(got) != 4 || got[2].Node != nil || got[3].Node != &b {
		t.Errorf("got %+v", got)
	}
}
