package plugins

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Health is a Plugin that needs others: a database, a service, the leader of the cluster.
// It starts without them, tries again by itself, and says here what it lacks.
type Health interface {
	// Health tells what is away now, nothing when all is well. It is called about once a
	// second, never twice at the same time, and must not block.
	Health() []Away
}

// Away is something that a plugin needs and has not.
type Away struct {
	// What is its name for people, the same as long as it is away: "MySQL server
	// 10.0.0.1:3306".
	What string
	// Missing is what has never been there: a table, a key of the configuration. It does not
	// come back by itself.
	Missing bool
	Since   time.Time // zero in an answer of Health: since it was first said
	// Why is the latest error. Secrets in it are taken out before it is shown.
	Why error
}

// Title says in a few words what is the matter.
func (a Away) Title() string {
	if a.Missing {
		return a.What + " is missing"
	}
	return a.What + " is away"
}

// healthInterval is the time between two questions how a plugin is. What is away for less may
// go unnoticed.
const healthInterval = time.Second

// healthWatch asks one plugin how it is.
type healthWatch struct {
	set    *Set
	plugin string
	ended  chan struct{}

	mu      sync.Mutex
	away    []Away // under mu
	stopped bool   // under mu: nothing is noted any more
}

// healthWatch asks h until stop is called. A plugin that blocks delays nobody else.
func (s *Set) watchHealth(e *entry, h Health) *healthWatch {
	w := &healthWatch{set: s, plugin: e.Name, ended: make(chan struct{})}
	go func() {
		tick := time.NewTicker(healthInterval)
		defer tick.Stop()
		for {
			select {
			case <-w.ended:
				return
			case now := <-tick.C:
				w.update(h.Health(), now)
			}
		}
	}()
	return w
}

// update raises an alarm for what is away, and clears those of what is back.
func (w *healthWatch) update(reported []Away, now time.Time) {
	away := slices.Clone(reported)
	for i := range away {
		away[i].Why = w.set.sanitize(away[i].Why)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return
	}
	for i, a := range away {
		before := slices.IndexFunc(w.away, func(o Away) bool { return o.What == a.What })
		if a.Since.IsZero() {
			if away[i].Since = now; before >= 0 {
				away[i].Since = w.away[before].Since
			}
		}
		if before < 0 {
			w.set.opt.Say.Error(a.Title(), "plugin", w.plugin, "err", a.Why)
			w.set.raiseAlarm(engine.Alarm{
				ID: w.alarmID(a), Severity: "error", Title: a.Title(), Summary: "plugin " + w.plugin + ": " + a.Why.Error(), RaisedAt: away[i].Since,
			})
		}
	}
	for _, a := range w.away {
		if !slices.ContainsFunc(away, func(o Away) bool { return o.What == a.What }) {
			w.set.clearAlarm(w.alarmID(a))
			again := " is back"
			if a.Missing {
				again = " is there"
			}
			w.set.opt.Say.Info(a.What+again, "plugin", w.plugin, "after", now.Sub(a.Since).Round(time.Second))
		}
	}
	w.away = away
}

func (w *healthWatch) alarmID(a Away) string {
	return "plugin_away." + w.plugin + "." + strings.ReplaceAll(a.What, " ", "_")
}

// list is what was away when the plugin was asked last.
func (w *healthWatch) list() []Away {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.away)
}

// stop ends the questions and clears the alarms.
func (w *healthWatch) stop() {
	if w == nil {
		return
	}
	close(w.ended)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.away {
		w.set.clearAlarm(w.alarmID(a))
	}
	w.away, w.stopped = nil, true
}

// raiseAlarm raises an alarm that Say has a line about.
func (s *Set) raiseAlarm(a engine.Alarm) {
	a.Logged = true
	if s.opt.Engine != nil {
		s.opt.Engine.Alarms().Raise(a)
	}
}

func (s *Set) clearAlarm(id string) {
	if s.opt.Engine != nil {
		s.opt.Engine.Alarms().Clear(id)
	}
}

// maxReason is the most bytes of a reason that are shown.
const maxReason = 300

// sanitize is an error as it may be shown: one short line without secrets.
func (s *Set) sanitize(err error) error {
	if err == nil {
		return errors.New("no reason is known")
	}
	text := strings.Join(strings.FieldsFunc(s.opt.States.Config().Hide(err.Error()), func(r rune) bool { return r == ' ' || unicode.IsControl(r) }), " ")
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "") + "..."
	}
	return errors.New(text)
}
