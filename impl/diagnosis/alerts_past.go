package diagnosis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// askPastAlerts is the query for the alerts of one node that have ended since a time.
const askPastAlerts admin.Query[time.Time, []api.Trouble] = "troubles.past"

const (
	pastAlertsFile = "history.alerts" // a JSON array of alerts in the form of the API
	maxPastAlerts  = 500
	maxAlertText   = 1000 // bytes of each stored text, because clients choose their IDs and topics
)

// pastAlerts records when each alert of a node began and ended. Only the history's writer changes it.
type pastAlerts struct {
	all     atomic.Value // an immutable []api.Trouble, oldest first; an active alert has no Until
	unsaved bool
	cleared time.Time // when the last alarm that was recorded had been cleared
}

func (p *pastAlerts) list() []api.Trouble {
	all, _ := p.all.Load().([]api.Trouble)
	return all
}

// load reads the file. After an error, the list is empty.
func (p *pastAlerts) load(name string) error {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var all []api.Trouble
	if err := json.Unmarshal(text, &all); err != nil {
		return err
	}
	p.all.Store(all)
	return nil
}

// save writes the file if the list has changed since it was last written.
func (p *pastAlerts) save(name string) error {
	if !p.unsaved {
		return nil
	}
	text, err := json.Marshal(p.list())
	if err == nil {
		err = atomicfile.WriteFile(name, text, 0o600)
	}
	p.unsaved = err != nil
	return err
}

// update records the active alerts and ends the others. brief are alerts that may have come and gone since the last call.
func (p *pastAlerts) update(now time.Time, active, brief []api.Trouble) {
	all, open := slices.Clone(p.list()), map[string]int{}
	for i, t := range all {
		if t.Until == nil {
			open[keyOf(&t)] = i
		}
	}
	isActive := map[string]bool{}
	for n, t := range slices.Concat(active, brief) {
		t = clipAlert(t)
		key := keyOf(&t)
		isActive[key] = isActive[key] || n < len(active)
		if i, known := open[key]; !known {
			open[key], all, p.unsaved = len(all), append(all, t), true
		} else if slices.Index(severities, t.Severity) < slices.Index(severities, all[i].Severity) {
			t.Since = all[i].Since
			all[i], p.unsaved = t, true
		}
	}
	for key, i := range open {
		if !isActive[key] {
			all[i].Until, p.unsaved = new(now.UTC()), true
		}
	}
	all = slices.DeleteFunc(all, func(t api.Trouble) bool { return t.Until != nil && now.Sub(*t.Until) > history.Keep })
	p.all.Store(limitAlerts(all))
}

func clipAlert(t api.Trouble) api.Trouble {
	clip := func(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxAlertText)], "") }
	t.Message = clip(t.Message)
	for _, field := range []**string{&t.ClientId, &t.Username, &t.Topic, &t.Name} {
		if *field != nil {
			*field = new(clip(**field))
		}
	}
	return t
}

// limitAlerts drops the oldest alerts of the most frequent types, so that noisy clients cannot displace the failure of a node.
func limitAlerts(all []api.Trouble) []api.Trouble {
	if len(all) <= maxPastAlerts {
		return all
	}
	type alertType struct {
		kind  api.TroubleKind
		alarm *alarm.Definition
	}
	newer, seen := make([]int, len(all)), map[alertType]int{} // for each alert, the number of newer ones of its type
	for i, t := range slices.Backward(all) {
		of := alertType{t.Kind, definitionOf(t)}
		newer[i] = seen[of]
		seen[of]++
	}
	limit := slices.Sorted(slices.Values(newer))[maxPastAlerts]
	var out []api.Trouble
	for i, t := range all {
		if newer[i] < limit {
			out = append(out, t)
		}
	}
	return out
}

// recordAlerts updates the past alerts and their file.
func (m *Monitor) recordAlerts(now time.Time) error {
	cleared := m.o.Engine.Alarms().History()
	if i := slices.IndexFunc(cleared, func(a engine.Alarm) bool { return a.ClearedAt.Equal(m.past.cleared) }); i >= 0 {
		cleared = cleared[:i]
	}
	var brief []api.Trouble
	if len(cleared) > 0 {
		m.past.cleared = cleared[0].ClearedAt
		brief = m.alarms(append(cleared, m.o.Engine.Alarms().List()...), m.latest.Load().alerts) // an active alarm may hide a cleared one
	}
	m.past.update(now, m.activeAlerts(), brief)
	return m.past.save(filepath.Join(m.o.Dir, pastAlertsFile))
}

// ownPastAlerts handles askPastAlerts on this node.
func (m *Monitor) ownPastAlerts(_ context.Context, from time.Time) ([]api.Trouble, error) {
	return slices.DeleteFunc(slices.Clone(m.past.list()), func(t api.Trouble) bool { return t.Until == nil || t.Until.Before(from) }), nil
}

// PastTroubles returns the cluster's alerts that have ended within a period, latest first. A period of 0 means all. Errors: Conflict.
func (m *Monitor) PastTroubles(ctx context.Context, last time.Duration) (api.PastTroubles, error) {
	if !m.o.Config().Bool(historyKey) {
		return api.PastTroubles{}, admin.Fail(admin.Conflict, "past alerts are not stored: "+historyKey+" is off")
	}
	all, err := admin.AskAll(ctx, m.cluster, "", askPastAlerts.With(m.o.Now().Add(-cmp.Or(last, history.Keep))))
	slices.SortStableFunc(all, func(a, b api.Trouble) int { return b.Until.Compare(*a.Until) })
	out, earliest := []api.Trouble{}, map[string]int{}
	for _, t := range all {
		cause := causeOf(t)
		if i, known := earliest[cause]; known && !t.Until.Before(out[i].Since) {
			mergeAlert(&out[i], t)
			continue
		}
		earliest[cause] = len(out)
		out = append(out, visibleAlert(ctx, t))
	}
	return api.PastTroubles{Items: out}, err
}

// alertMarks returns marks for the alerts that began or ended in a period. Notices and alerts about one client would crowd the charts.
// A mark has only the alert's title, which every role may read.
func (m *Monitor) alertMarks(from, to time.Time) (marks []api.Mark) {
	for _, t := range m.past.list() {
		if t.Severity == api.Notice || t.ClientId != nil {
			continue
		}
		title, _, _ := strings.Cut(t.Message, ": ")
		title, _, _ = strings.Cut(title+" ", ". ")
		title = strings.TrimSpace(title)
		if t.Kind == api.TroubleKindNodeAway {
			title = alarm.NodeDown.TitleFor(conv.Deref(t.Node))
		}
		add := func(at time.Time, kind api.MarkKind, prefix string) {
			if !at.Before(from) && !at.After(to) {
				marks = append(marks, api.Mark{At: at, Node: &m.o.Node, Kind: kind, Text: prefix + title})
			}
		}
		add(t.Since, api.AlertRaised, "alert: ")
		add(conv.Deref(t.Until), api.AlertCleared, "resolved: ")
	}
	return marks
}
