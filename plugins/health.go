package plugins

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Health is a Plugin that depends on something external, such as a database, a service or the cluster leader. The
// plugin starts without its dependencies, reconnects by itself, and reports its current problems through this
// interface.
type Health interface {
	// Health returns the current problems, if any. It is called about once per second, never concurrently, and must not
	// block.
	Health() []Outage
}

// idler is a [Health] that can be without dependencies. It is not polled meanwhile, and calls [periodic.Scheduler.Notify] when it gets one.
type idler interface{ IsIdle() bool }

// Outage is a problem with a dependency of a plugin.
type Outage struct {
	// What names the dependency, such as "MySQL server 10.0.0.1:3306". It identifies the problem and is part of the
	// alarm ID, so it must not change.
	What string
	// Message, if not empty, replaces the title that is derived from What and Missing.
	Message string
	// Missing marks a dependency that an operator has to provide, such as a table or a configuration key.
	Missing bool
	// Minor marks a problem in spite of which the plugin does its work. Its alarm is only a warning.
	Minor bool
	Since time.Time // when the problem began; if zero, the time at which it was first reported
	// Why is the latest error. Secrets are removed from it before it is shown.
	Why error
}

// Title describes the problem in a few words.
func (a Outage) Title() string {
	switch {
	case a.Message != "":
		return a.Message
	case a.Missing:
		return a.What + " is missing"
	}
	return a.What + " is unreachable"
}

// healthInterval is the time between two calls of Health. A shorter outage may go unnoticed.
const healthInterval = time.Second

// healthWatch polls the health of one plugin.
type healthWatch struct {
	set    *Set
	plugin string
	cancel context.CancelFunc

	mu      sync.Mutex
	outages []Outage // the problems at the last poll; guarded by mu
	stopped bool     // guarded by mu
}

// watchHealth polls h until stop is called. Each plugin has its own goroutine, so one that blocks delays no other.
func (s *Set) watchHealth(e *entry, h Health) *healthWatch {
	ctx, cancel := context.WithCancel(context.Background())
	w, scheduler := &healthWatch{set: s, plugin: e.Name, cancel: cancel}, new(periodic.Scheduler)
	if s.opt.Engine != nil {
		scheduler = s.opt.Engine.Scheduler()
	}
	go scheduler.Run(ctx, healthInterval, func() periodic.Pace {
		plugin, canIdle := h.(idler)
		isIdle := canIdle && plugin.IsIdle() // first, so that the last problem is seen to end
		w.update(h.Health(), time.Now())
		return periodic.SteadyIf(!isIdle, periodic.Unused)
	})
	return w
}

// update raises an alarm for each new problem, keeps its text current, and clears the alarms of those that have ended.
func (w *healthWatch) update(reported []Outage, now time.Time) {
	outages := slices.Clone(reported)
	for i := range outages {
		outages[i].Why = sanitize(w.set.opt.States.Config(), outages[i].Why)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return
	}
	for i, a := range outages {
		before := slices.IndexFunc(w.outages, func(o Outage) bool { return o.What == a.What })
		if a.Since.IsZero() {
			outages[i].Since = now
			if before >= 0 {
				outages[i].Since = w.outages[before].Since
			}
		}
		if before < 0 {
			w.set.opt.Say.Error("plugin problem detected", "plugin", w.plugin, "problem", a.Title(), "err", a.Why)
		} else if old := w.outages[before]; old.Title() == a.Title() && old.Why.Error() == a.Why.Error() {
			continue
		}
		away := alarm.PluginAway.NewFor(w.alarmSubject(a), "plugin "+w.plugin+": "+a.Why.Error())
		if contradiction := w.set.describeContradiction(w.set.entries[w.plugin]); contradiction != "" {
			away.Summary += "; " + contradiction
		}
		away.Title, away.RaisedAt = alarm.PluginAway.TitleFor(a.Title()), outages[i].Since
		if a.Minor {
			away.Severity = alarm.Warning
		}
		w.set.raiseAlarm(away)
	}
	for _, a := range w.outages {
		if !slices.ContainsFunc(outages, func(o Outage) bool { return o.What == a.What }) {
			w.set.clearAlarm(alarm.PluginAway.IDFor(w.alarmSubject(a)))
			w.set.opt.Say.Info("plugin problem resolved", "plugin", w.plugin, "problem", a.Title(), "after", now.Sub(a.Since).Round(time.Second))
		}
	}
	w.outages = outages
}

func (w *healthWatch) alarmSubject(a Outage) string {
	return w.plugin + "." + strings.ReplaceAll(a.What, " ", "_")
}

// list returns the problems of the last poll. w may be nil.
func (w *healthWatch) list() []Outage {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.outages)
}

// stop ends the polling and clears the alarms. w may be nil.
func (w *healthWatch) stop() {
	if w == nil {
		return
	}
	w.cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.outages {
		w.set.clearAlarm(alarm.PluginAway.IDFor(w.alarmSubject(a)))
	}
	w.outages, w.stopped = nil, true
}

func (s *Set) raiseAlarm(a engine.Alarm) {
	if s.opt.Engine != nil {
		s.opt.Engine.Alarms().Update(a)
	}
}

func (s *Set) clearAlarm(id string) {
	if s.opt.Engine != nil {
		s.opt.Engine.Alarms().Clear(id)
	}
}

// maxReason is the maximum length of a displayed error, in bytes.
const maxReason = 300

// sanitize returns an error that is safe to display: one short line without secrets.
func sanitize(cfg *config.Config, err error) error {
	if err == nil {
		return errors.New("unknown cause")
	}
	text := strings.Join(strings.FieldsFunc(cfg.Hide(err.Error()), func(r rune) bool { return r == ' ' || unicode.IsControl(r) }), " ")
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "") + "..."
	}
	return errors.New(text)
}

// reportPublicSecrets maintains the alarm about the publicly known secrets of a plugin, or of the broker if plugin is "".
func (s *Set) reportPublicSecrets(plugin string, keys []string) {
	subject := cmp.Or(plugin, "node")
	if len(keys) == 0 {
		s.clearAlarm(alarm.PublicSecret.IDFor(subject))
		return
	}
	s.raiseAlarm(alarm.PublicSecret.NewFor(subject, "Replace EMQ's sample value of "+strings.Join(keys, ", ")+" with a secret of your own."))
}
