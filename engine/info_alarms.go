package engine

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Alarm is a condition that needs an operator's attention.
type Alarm struct {
	ID       string // such as "queue_high_watermark.{clientid}"
	Severity string // "notice", "warning", "error" or "critical"
	Title    string
	Summary  string
	RaisedAt time.Time // Raise uses the current time if this is zero
	// ClearedAt is zero while the alarm is raised.
	ClearedAt time.Time
	// Logged means that the caller logs the alarm itself, so Raise and Clear do not.
	Logged bool
}

// maxAlarms limits the number of raised alarms, because any client can cause a queue alarm. Further alarms are only
// counted.
const maxAlarms = 10000

func isQueueAlarm(id string) bool {
	d, _ := alarm.Lookup(id)
	return d == alarm.QueueHighWatermark
}

// Alarms is the table of alarms. Every change is published under $SYS/brokers/{node}/alarms/.
type Alarms struct {
	e *Engine
	// mu is a leaf lock that guards the table, which has at most one alarm for each ID. A change is published after mu is released,
	// so its caller must hold no lock that a publication takes.
	mu      sync.Mutex
	raised  map[string]Alarm
	history []Alarm // cleared alarms, oldest first
	lost    int64
	queues  loglimit.Limiter // limits the warnings about queues, which clients can cause
}

// Alarms returns the table of alarms.
func (e *Engine) Alarms() *Alarms { return &e.alarms }

// Raise raises an alarm. It does nothing if an alarm with the same ID is already raised.
func (a *Alarms) Raise(al Alarm) {
	if al.RaisedAt.IsZero() {
		al.RaisedAt = a.e.timeline.Time(a.e.time())
	}
	a.mu.Lock()
	if _, exists := a.raised[al.ID]; exists {
		a.mu.Unlock()
		return
	}
	if len(a.raised) >= maxAlarms {
		a.lost++
		a.mu.Unlock()
		return
	}
	if a.raised == nil {
		a.raised = map[string]Alarm{}
	}
	a.raised[al.ID] = al
	a.mu.Unlock()
	a.e.scheduler.Wake()
	if !al.Logged {
		a.logRaised(al)
	}
	a.publish(al, "alert")
}

// Update raises an alarm, or replaces its severity, title and summary if it is already raised.
func (a *Alarms) Update(al Alarm) {
	a.Raise(al)
	a.mu.Lock()
	defer a.mu.Unlock()
	if raised, ok := a.raised[al.ID]; ok {
		raised.Severity, raised.Title, raised.Summary = al.Severity, al.Title, al.Summary
		a.raised[al.ID] = raised
	}
}

// logRaised logs an alarm as a warning. Queue alarms beyond the rate limit are logged at info level.
func (a *Alarms) logRaised(al Alarm) {
	attrs := []any{"id", al.ID, "severity", al.Severity, "title", al.Title}
	if isQueueAlarm(al.ID) {
		suppressed, ok := mayLog(&a.queues, a.e.clock.Load())
		if !ok {
			a.e.log.Info("alarm raised", attrs...)
			return
		}
		attrs = append(attrs, loglimit.Key, suppressed)
	}
	a.e.log.Warn("alarm raised", attrs...)
}

// Clear clears an alarm and reports whether it was raised.
func (a *Alarms) Clear(id string) bool {
	a.mu.Lock()
	al, exists := a.raised[id]
	if exists {
		delete(a.raised, id)
		al.ClearedAt = a.e.timeline.Time(a.e.time())
		a.history = append(a.history, al)
		if over := len(a.history) - a.e.settings.Load().AlarmHistory; over > 0 {
			a.history = slices.Delete(a.history, 0, over)
		}
	}
	a.mu.Unlock()
	switch {
	case !exists || al.Logged:
	case isQueueAlarm(id):
		a.e.log.Info("alarm cleared", "id", id)
	default:
		a.e.log.Warn("alarm cleared", "id", id)
	}
	if exists {
		a.publish(al, "clear")
	}
	return exists
}

// List returns the raised alarms, sorted by ID.
func (a *Alarms) List() []Alarm {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.raised), func(x, y Alarm) int { return strings.Compare(x.ID, y.ID) })
}

// needPolls reports whether an alarm is raised that prevents a rest. That about the machine's CPUs does not: a rest can only help them.
func (a *Alarms) needPolls() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, isMachineBusy := a.raised[alarm.CPUHighWatermark.ID()]
	return len(a.raised) > 1 || len(a.raised) == 1 && !isMachineBusy
}

// History returns up to Settings.AlarmHistory cleared alarms, newest first.
func (a *Alarms) History() []Alarm {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := slices.Clone(a.history)
	slices.Reverse(h)
	return h
}

// publish publishes a change of an alarm under $SYS.
func (a *Alarms) publish(al Alarm, what string) {
	body := map[string]any{"id": al.ID}
	if what == "alert" {
		body["severity"], body["title"], body["summary"], body["ts"] = al.Severity, al.Title, al.Summary, al.RaisedAt.Unix()
	}
	payload, err := json.Marshal(body)
	if err != nil {
		a.e.log.Error("alarm not published", "id", al.ID, "err", err)
		return
	}
	// The ID may include a client ID, which may contain characters that a topic must not have.
	id := strings.Map(func(r rune) rune {
		if r == '+' || r == '#' || IsUnportable(r) {
			return '_'
		}
		return r
	}, al.ID)
	a.e.publishSys("alarms/"+id+"/"+what, payload, false)
}

// queueAlarm raises or clears the alarm of a session whose queue has crossed a watermark.
func (e *Engine) queueAlarm(s *Session, raise bool, summary string) {
	if raise {
		e.alarms.Raise(alarm.QueueHighWatermark.NewFor(s.clientID, summary))
	} else {
		e.alarms.Clear(alarm.QueueHighWatermark.IDFor(s.clientID))
	}
}

// storeAlarm raises or clears the alarms of a store that rejects messages, or soon will.
func (e *Engine) storeAlarm() {
	store := e.durable.store
	err := store.Err()
	if err != nil && !errors.Is(err, ErrSuperseded) {
		e.alarms.Raise(alarm.StoreFailed.New(err.Error()))
	} else {
		e.alarms.Clear(alarm.StoreFailed.ID())
	}
	var warning error
	if w, ok := store.(interface{ Warning() error }); ok && (err == nil || errors.Is(err, ErrStoreFull)) {
		warning = w.Warning()
	}
	e.space.noteStore(err, warning)
	if warning != nil && err == nil {
		summary := warning.Error()
		if !e.isDisplaced() {
			summary += "; until then, " + largestAreLimited
		}
		e.alarms.Raise(alarm.StoreNearlyFull.New(summary))
	} else {
		e.alarms.Clear(alarm.StoreNearlyFull.ID())
	}
}
