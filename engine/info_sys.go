package engine

import (
	"fmt"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// sysTopics is the state of the periodic $SYS topics.
type sysTopics struct {
	subscriptions atomic.Int64 // to filters under $SYS

	mu                sync.Mutex // held during a publication
	due, heartbeatDue int64      // 0 before the first publication
	mosquitto         mosquittoSys
}

// publishSys publishes a message under $SYS/brokers/{node}/.
func (e *Engine) publishSys(name string, payload []byte, retain bool) {
	e.publishOwn("$SYS/brokers/"+e.node+"/"+name, payload, retain)
}

func (e *Engine) publishOwn(name string, payload []byte, retain bool) {
	b := e.borrowBatch()
	defer b.release()
	b.load.isSys = true
	if _, err := b.inject(&Message{Topic: name, Payload: payload, Retain: retain, Sys: true, From: e.node}, true); err != nil {
		e.log.Debug("$SYS message not published", "topic", name, "err", err)
	}
}

// nextDeadline returns when the next topics are due. A resting node publishes them only with its polls, unless they have a reader.
func (t *sysTopics) nextDeadline(e *Engine) int64 {
	next, s := int64(math.MaxInt64), e.settings.Load()
	if e.scheduler.IsResting() && t.subscriptions.Load() == 0 && e.hooks.Load().deriver == nil {
		return next
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.SysHeartbeat > 0 {
		next = t.heartbeatDue
	}
	if s.SysInterval > 0 {
		next = min(next, t.due)
	}
	return next
}

// refresh publishes the topics that a rest has postponed, so that a new reader finds current retained messages. No lock is held.
func (t *sysTopics) refresh(e *Engine) {
	if e.mayRest == nil || !t.mu.TryLock() { // a publication in progress does the same
		return
	}
	defer t.mu.Unlock()
	if t.due != 0 && !e.halted.Load() {
		t.publishDue(e, e.time())
	}
}

// publishDue publishes the $SYS topics that are due. t.mu is held.
func (t *sysTopics) publishDue(e *Engine, now int64) {
	s := e.settings.Load()
	// An interval may have been shortened.
	t.heartbeatDue, t.due = min(t.heartbeatDue, now+int64(s.SysHeartbeat)), min(t.due, now+int64(s.SysInterval))
	if s.SysHeartbeat > 0 && now >= t.heartbeatDue {
		t.heartbeatDue = now + int64(s.SysHeartbeat)
		e.publishSys("uptime", []byte(FormatUptime(time.Duration(now-e.started))), false)
		e.publishSys("datetime", e.timeline.Time(now).Local().AppendFormat(nil, time.DateTime), false)
	}
	if !s.SysMosquitto || s.SysInterval <= 0 {
		t.mosquitto.stop(e)
	}
	if s.SysInterval <= 0 || now < t.due {
		return
	}
	t.due = now + int64(s.SysInterval)
	e.publishOwn("$SYS/brokers", []byte(e.node), true)
	e.publishSys("version", []byte(e.version), true)
	e.publishSys("sysdescr", []byte(e.descr), true)
	publishMetric := func(name string, n int64) {
		text := strconv.AppendInt(nil, n, 10)
		e.publishSys(name, text, false)
		if also := sysNames[s.SysNames][name]; also != "" {
			e.publishSys(also, text, false)
		}
	}
	m := e.Metrics()
	for i := range NumMetricsV30 {
		publishMetric("metrics/"+Metric(i).Name(), m[i])
	}
	for _, st := range e.Stats().Named() {
		publishMetric("stats/"+st.Name+"/count", st.Count)
		publishMetric("stats/"+st.Name+"/max", st.Max)
	}
	if s.SysMosquitto {
		t.mosquitto.publish(e, now)
	}
}

func (t *sysTopics) tick(e *Engine, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.publishDue(e, now)
}

// SysNames selects additional names for some $SYS metrics, for monitoring tools that expect another EMQ release.
type SysNames string

// SysNames23 adds the names that EMQ 2.3 uses where they differ from those of EMQ X 3.0.
const SysNames23 SysNames = "2.3"

// sysNames maps the standard names of metrics to their additional names.
var sysNames = map[SysNames]map[string]string{SysNames23: {
	"stats/connections/count": "stats/clients/count", "stats/connections/max": "stats/clients/max",
	"metrics/packets/disconnect/received": "metrics/packets/disconnect",
}}

// NamedStat is a [Stat] with its EMQ X 3.0 name, without the suffix /count or /max.
type NamedStat struct {
	Name string
	Stat
}

// Named returns the gauges with their EMQ X 3.0 names.
func (s Stats) Named() []NamedStat {
	return []NamedStat{
		{"connections", s.Connections}, {"sessions", s.Sessions}, {"sessions/persistent", s.SessionsPersistent},
		{"topics", s.Topics}, {"subscribers", s.Subscribers}, {"subscriptions", s.Subscriptions},
		{"subscriptions/shared", s.SubscriptionsShared}, {"routes", s.Routes}, {"retained", s.Retained},
	}
}

// FormatUptime formats a duration as EMQ does: every unit from the largest nonzero one down to seconds, always in the
// plural.
func FormatUptime(d time.Duration) string {
	n := int64(d / time.Second)
	s := fmt.Sprintf("%d seconds", n%60)
	if n >= 60 {
		s = fmt.Sprintf("%d minutes, %s", n/60%60, s)
	}
	if n >= 3600 {
		s = fmt.Sprintf("%d hours, %s", n/3600%24, s)
	}
	if n >= 86400 {
		s = fmt.Sprintf("%d days,%s", n/86400, s)
	}
	return s
}
