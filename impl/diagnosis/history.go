package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oapi-codegen/nullable"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	historyKey  = "history.enabled"
	historySync = time.Minute // the most that a power loss can lose
)

// historyWriter writes this node's metrics history. One goroutine uses it at a time.
type historyWriter struct {
	m      *Monitor
	before *reading
	synced time.Time
	failed bool // the last write failed and was logged

	plannedAt time.Time // when the last step ended
	restEnd   time.Time // when the next step runs at the latest

	cfg      *config.Config
	plugins  map[string]bool   // active plugins
	members  map[string]string // member names by ID
	draining bool
}

// keepHistory writes a record every ten seconds until ctx is done, and a mark whenever settings, plugins or members
// have changed.
func (m *Monitor) keepHistory(ctx context.Context) {
	if m.o.Dir == "" {
		return
	}
	k := &historyWriter{m: m}
	defer func() {
		if h := m.history.Swap(nil); h != nil {
			k.logResult(h.Close())
		}
	}()
	k.step(ctx, false) // marks the start
	for m.recording.await(ctx, m.o.Engine.Scheduler(), k.planStep(), k.step) {
	}
}

// planStep returns the time until the next record is due.
func (k *historyWriter) planStep() time.Duration {
	k.plannedAt, k.restEnd = time.Now(), time.Now().Add(periodic.Until(periodic.RestPeriod))
	wait := history.Step - time.Duration(k.m.o.Now().UnixNano())%history.Step
	if k.restEnd.Sub(k.plannedAt) < wait {
		k.restEnd = k.restEnd.Add(periodic.RestPeriod)
	}
	return wait
}

// fillRest repeats a record in the steps that a rest has skipped. If the process was paused beyond the end of the rest, they stay a gap.
func (k *historyWriter) fillRest(h *history.File, at time.Time, metrics *[history.Width]float32) (err error) {
	if time.Since(k.restEnd) > history.Step {
		return nil
	}
	// Put stores a record in the nearest step.
	last := at.Add(-time.Since(k.plannedAt)).Round(history.Step) // the wall clock may have been set since that record
	for t := last.Add(history.Step); t.Before(at.Round(history.Step)); t = t.Add(history.Step) {
		err = cmp.Or(err, h.Put(t, metrics))
	}
	return err
}

// step writes one record and any new marks. afterRest says that steps may have been skipped.
func (k *historyWriter) step(ctx context.Context, afterRest bool) {
	m := k.m
	now := m.read()
	metrics := record(now, k.before)
	k.before = now
	m.metrics.Store(&metrics)
	h := m.history.Load()
	if !m.o.Config().Bool(historyKey) {
		m.history.Store(nil)
		if h != nil {
			k.logResult(h.Close())
		}
		return
	}
	if h == nil {
		var err error
		if h, err = history.Open(filepath.Join(m.o.Dir, "history"), m.o.Logger); err != nil {
			k.logResult(err)
			return
		}
		m.history.Store(h)
		if err := m.past.load(filepath.Join(m.o.Dir, pastAlertsFile)); err != nil {
			m.o.Logger.Warn("past alerts are unreadable: starting a new list", "file", pastAlertsFile, "err", err)
		}
	}
	err := h.Put(now.at, &metrics)
	if afterRest {
		err = cmp.Or(err, k.fillRest(h, now.at, &metrics))
	}
	for _, mark := range k.changes(ctx) {
		mark.At = now.at
		err = cmp.Or(err, h.Mark(mark))
	}
	if err == nil && now.at.Sub(k.synced).Abs() >= historySync {
		err, k.synced = h.Sync(), now.at
	}
	k.logResult(cmp.Or(err, m.recordAlerts(now.at)))
}

// logResult logs once when writing starts to fail and once when it recovers.
func (k *historyWriter) logResult(err error) {
	switch {
	case err != nil && !k.failed:
		k.m.o.Logger.Warn("failed to write the metrics history", "err", err)
	case err == nil && k.failed:
		k.m.o.Logger.Info("writing the metrics history has resumed")
	}
	k.failed = err != nil
}

// maxChanges is the most settings that get their own mark in one step.
const maxChanges = 20

// changes returns marks for what has changed since the last call. Comparing states finds each change exactly once,
// however it was made.
func (k *historyWriter) changes(ctx context.Context) (marks []history.Mark) {
	mark := func(kind history.Kind, format string, args ...any) {
		marks = append(marks, history.Mark{Kind: kind, Text: fmt.Sprintf(format, args...)})
	}
	cfg := k.m.o.Config()
	first := k.cfg == nil
	if first {
		info, err := k.m.cluster.Local.Info(ctx)
		if err != nil {
			return nil // ctx is done
		}
		mark(history.Started, "started, release %s", info.Release)
	} else if cfg != k.cfg {
		changes := config.Diff(k.cfg, cfg)
		given := map[config.Change]bool{} // zones inherit mqtt.* keys; do not repeat those changes
		changes = slices.DeleteFunc(changes, func(c config.Change) bool {
			zone := strings.HasPrefix(c.Key, "zone.")
			c.Key = c.Key[strings.LastIndexByte(c.Key, '.')+1:]
			if zone {
				return given[c]
			}
			given[c] = true
			return false
		})
		for _, c := range changes[:min(len(changes), maxChanges)] {
			mark(history.Setting, "%s changed to %s (was %s)", c.Key, named(cfg.Hide(c.New)), named(k.cfg.Hide(c.Old)))
		}
		if more := len(changes) - maxChanges; more > 0 {
			mark(history.Setting, "%d more settings changed", more)
		}
	}
	k.cfg = cfg

	if rows, err := k.m.cluster.Local.Plugins(ctx); err == nil {
		loaded := map[string]bool{}
		for _, p := range rows {
			if p.Active {
				loaded[p.Name] = true
			}
		}
		for _, name := range slices.Sorted(maps.Keys(loaded)) {
			if !first && !k.plugins[name] {
				mark(history.Plugin, "%s loaded", name)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(k.plugins)) {
			if !loaded[name] {
				mark(history.Plugin, "%s unloaded", name)
			}
		}
		k.plugins = loaded
	}

	members := k.m.cluster.Members()
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if _, was := k.members[id]; !first && !was {
			mark(history.Member, "%s joined the cluster", members[id])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(k.members)) {
		if _, is := members[id]; !is {
			mark(history.Member, "%s left the cluster", k.members[id])
		}
	}
	k.members = members

	draining := k.m.o.Status().State == gate.Draining
	if draining && !k.draining {
		mark(history.Member, "drain of %s started", k.m.o.Node)
	} else if !draining && k.draining {
		mark(history.Member, "drain of %s ended", k.m.o.Node)
	}
	k.draining = draining
	return marks
}

func named(value string) string { return cmp.Or(value, `""`) }

const askHistory admin.Query[historyQuestion, historyAnswer] = "history"

// historyQuestion is the query for one node's history.
type historyQuestion struct {
	From    time.Time
	Step    int // seconds
	Len     int
	Figures []string // a node omits the metrics that it does not know
}

type historyAnswer struct {
	Off    bool // the history is disabled on this node
	Series []api.Series
	Marks  []api.Mark
}

// ownHistory handles the history query on this node.
func (m *Monitor) ownHistory(_ context.Context, q historyQuestion) (out historyAnswer, err error) {
	if !m.o.Config().Bool(historyKey) {
		return historyAnswer{Off: true}, nil
	}
	var columns []history.Column
	for i, f := range metrics {
		if slices.Contains(q.Figures, f.name) {
			columns = append(columns, history.Column{Number: i, Peak: f.peak})
			out.Series = append(out.Series, api.Series{Node: m.o.Node, Figure: f.name})
		}
	}
	span := history.Span{From: q.From, Step: time.Duration(q.Step) * time.Second, Len: q.Len}
	h := m.history.Load()
	if h == nil { // the file is opened within ten seconds
		return historyAnswer{}, nil
	}
	rows, err := h.Read(span, columns)
	if err != nil {
		return historyAnswer{}, err
	}
	for i, row := range rows {
		values := make([]nullable.Nullable[float64], len(row))
		for k, v := range row {
			if math.IsNaN(v) {
				values[k] = nullable.NewNullNullable[float64]()
			} else {
				values[k] = nullable.NewNullableWithValue(math.Round(v*1000) / 1000)
			}
		}
		out.Series[i].Values = values
	}
	end := span.From.Add(span.Step * time.Duration(span.Len))
	out.Marks = m.alertMarks(span.From, end)
	for _, mark := range h.Marks(span.From, end) {
		if kind := api.MarkKind(mark.Kind.String()); kind.Valid() { // a newer release may have written other kinds
			out.Marks = append(out.Marks, api.Mark{At: mark.At.UTC(), Node: &m.o.Node, Kind: kind, Text: mark.Text})
		}
	}
	return out, nil
}

// HistoryRange selects a part of the history. Zero values mean the API's defaults.
type HistoryRange struct {
	Figures  []string
	From, To time.Time
	Last     time.Duration // the length of the range if From is zero
	Points   int
	Node     string
}

// History returns metrics over time for one node or all nodes.
func (m *Monitor) History(ctx context.Context, r HistoryRange) (api.History, error) {
	now := m.o.Now()
	// Only a range that the caller gave in full can be invalid. A start that lies in this node's future means that
	// the caller's clock and ours disagree, and Cut clamps it.
	if !r.From.IsZero() && !r.To.IsZero() && !r.From.Before(r.To) {
		return api.History{}, &admin.Error{Kind: admin.BadParam, Message: "invalid time range: from must be earlier than to"}
	}
	if r.To.IsZero() {
		r.To = now
	}
	if r.From.IsZero() {
		r.From = r.To.Add(-cmp.Or(r.Last, time.Hour))
	}
	span := history.Cut(r.From, r.To, now, cmp.Or(r.Points, 300))
	out := api.History{From: span.From, Step: int(span.Step / time.Second), Figures: []api.Figure{}, Series: []api.Series{}, Marks: []api.Mark{}}
	q := historyQuestion{From: span.From, Step: out.Step, Len: span.Len}
	for _, f := range metrics {
		if len(r.Figures) == 0 || slices.Contains(r.Figures, f.name) {
			q.Figures = append(q.Figures, f.name)
			out.Figures = append(out.Figures, api.Figure{Name: f.name, Unit: f.unit, Description: f.text})
		}
	}
	for _, name := range r.Figures {
		if !slices.Contains(q.Figures, name) {
			return api.History{}, &admin.Error{Kind: admin.BadParam, Message: "unknown metric", Subject: name}
		}
	}
	answers, err := askHistory.Ask(ctx, m.cluster, r.Node, q)
	if err != nil {
		return api.History{}, err
	}
	off := 0
	for _, a := range answers {
		if a.Value.Off {
			off++
		}
		out.Series = append(out.Series, a.Value.Series...)
		out.Marks = append(out.Marks, a.Value.Marks...)
	}
	if off > 0 && off == len(answers) {
		return api.History{}, &admin.Error{Kind: admin.Conflict, Message: "the metrics history is disabled: " + historyKey + " is off"}
	}
	slices.SortStableFunc(out.Series, func(a, b api.Series) int {
		return slices.Index(q.Figures, a.Figure) - slices.Index(q.Figures, b.Figure)
	})
	out.Marks = joinMarks(out.Marks)
	return out, nil
}

// sameMark is the longest time between two nodes noticing the same change.
const sameMark = 30 * time.Second

// joinMarks sorts marks by time and merges identical marks from different nodes.
func joinMarks(marks []api.Mark) []api.Mark {
	slices.SortStableFunc(marks, func(a, b api.Mark) int { return a.At.Compare(b.At) })
	out := marks[:0]
next:
	for _, m := range marks {
		for i := len(out) - 1; i >= 0 && m.At.Sub(out[i].At) <= sameMark; i-- {
			o := &out[i]
			if string(m.Kind) != history.Started.String() && o.Kind == m.Kind && o.Text == m.Text && (o.Node == nil || m.Node == nil || *o.Node != *m.Node) {
				o.Node = nil
				continue next
			}
		}
		out = append(out, m)
	}
	return out
}
