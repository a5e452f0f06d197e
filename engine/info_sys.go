package engine

import (
	"fmt"
	"math"
	"runtime/metrics"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// sysTopics is the state of the periodic $SYS topics. mu guards the schedule and the last values. It is held during a publication,
// so a caller must hold no lock that a publication takes.
type sysTopics struct {
	subscriptions atomic.Int64 // to filters under $SYS, without the suspended ones

	mu                sync.Mutex
	due, heartbeatDue int64 // 0 before the first publication
	hasRetainedEMQ    bool  // the retained topics under $SYS/brokers exist
	mosquitto         mosquittoSys
}

// emqRoot is the root of EMQ's topics.
const emqRoot = "$SYS/brokers"

func (e *Engine) emqTopic(name string) string { return emqRoot + "/" + e.node + "/" + name }

// publishSys publishes a message under $SYS/brokers/{node}/, unless those topics are off.
func (e *Engine) publishSys(name string, payload []byte, retain bool) {
	if !e.settings.Load().NoSysEMQ {
		e.publishOwn(e.emqTopic(name), payload, retain)
	}
}

func (e *Engine) publishOwn(name string, payload []byte, retain bool) {
	b := e.borrowBatch()
	defer b.release()
	b.load.isSys = true
	if _, err := b.inject(&Message{Topic: name, Payload: payload, Retain: retain, Sys: true, From: e.node}, true); err != nil {
		e.log.Debug("$SYS message not published", "topic", name, "err", err)
	}
}

// countSysReader counts u if its filter is under $SYS, after it has begun (d = 1) or ceased (d = -1) to receive messages.
func (u *sub) countSysReader(d int32) {
	if u.node != nil && topic.IsSys(u.node.filter) {
		u.s.e.sys.subscriptions.Add(int64(d))
		u.s.e.resumeTicks()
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
	if s.SysHeartbeat > 0 && !s.NoSysEMQ {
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
	if s.NoSysEMQ && t.hasRetainedEMQ {
		t.hasRetainedEMQ = false
		for _, name := range []string{emqRoot, e.emqTopic("version"), e.emqTopic("sysdescr")} {
			e.CleanRetained(name)
		}
	}
	if s.SysInterval <= 0 || now < t.due {
		return
	}
	t.due = now + int64(s.SysInterval)
	if !s.NoSysEMQ {
		t.hasRetainedEMQ = true
		e.publishEMQMetrics(s.SysNames)
	}
	if s.SysMosquitto {
		t.mosquitto.publish(e, now)
	}
}

// publishEMQMetrics publishes the topics under $SYS/brokers that follow Settings.SysInterval.
func (e *Engine) publishEMQMetrics(names SysNames) {
	e.publishOwn(emqRoot, []byte(e.node), true)
	e.publishSys("version", []byte(e.version), true)
	e.publishSys("sysdescr", []byte(e.descr), true)
	publishMetric := func(name string, n int64) {
		text := strconv.AppendInt(nil, n, 10)
		e.publishSys(name, text, false)
		if also := sysNames[names][name]; also != "" {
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

const mosquittoPrefix = "$SYS/broker/"

// mosquittoSys publishes the status topics of mosquitto, for the exporters and dashboards that read them. As in
// mosquitto, they are retained, and published only when their value changes.
type mosquittoSys struct {
	values  map[string]string // what each topic has now; nil while the topics are off
	loads   map[string]*movingAverages
	at      int64 // the instant of the last publication
	maxHeap int64 // the highest value of heap/current
}

// loadMinutes are the periods of the moving averages.
var loadMinutes = [...]int{1, 5, 15}

// movingAverages are the exponential moving averages of a counter's increase per minute.
type movingAverages struct {
	count     int64
	perMinute [len(loadMinutes)]float64
}

func (a *movingAverages) update(count int64, elapsed time.Duration) {
	rate := float64(max(count-a.count, 0)) / elapsed.Minutes() // a removed listener takes its count with it
	for i, period := range loadMinutes {
		a.perMinute[i] = rate + (a.perMinute[i]-rate)*math.Exp(-elapsed.Minutes()/float64(period))
	}
	a.count = count
}

// publish publishes the topics whose values have changed since the last call.
func (p *mosquittoSys) publish(e *Engine, now int64) {
	if p.values == nil {
		p.values, p.loads = map[string]string{}, map[string]*movingAverages{}
	}
	m, st := e.Metrics(), e.Stats()
	offline, dropped := max(0, st.Sessions.Count-st.Connections.Count), max(0, m[MessagesDropped]-m[MessagesUnmatched])
	heap := readHeapSize()
	p.maxHeap = max(p.maxHeap, heap)
	var sockets int64
	for _, l := range e.listeners.all() {
		sockets += l.accepted.Load()
	}
	p.set(e, "version", e.descr)
	p.set(e, "uptime", strconv.FormatInt((now-e.started)/int64(time.Second), 10)+" seconds")
	for _, x := range []struct {
		name, load string // load is the name of the moving averages, if any
		value      int64
	}{
		{"bytes/received", "bytes/received", m[BytesReceived]},
		{"bytes/sent", "bytes/sent", m[BytesSent]},
		{"messages/received", "messages/received", m[PacketsReceived]}, // mosquitto calls every packet a message
		{"messages/sent", "messages/sent", m[PacketsSent]},
		{"publish/messages/received", "publish/received", m[PacketsPublishReceived]},
		{"publish/messages/sent", "publish/sent", m[PacketsPublishSent]},
		{"publish/messages/dropped", "publish/dropped", dropped},
		{"publish/bytes/received", "", m[PayloadReceived]},
		{"publish/bytes/sent", "", m[PayloadSent]},
		{"", "connections", m[PacketsConnect]},
		{"", "sockets", sockets},
		{"heap/current", "", heap},
		{"heap/maximum", "", p.maxHeap},
		{"clients/connected", "", st.Connections.Count},
		{"clients/active", "", st.Connections.Count},
		{"clients/disconnected", "", offline},
		{"clients/inactive", "", offline},
		{"clients/total", "", st.Sessions.Count},
		{"clients/maximum", "", st.Connections.Max},
		{"clients/expired", "", m[SessionsDropped]},
		{"subscriptions/count", "", st.Subscriptions.Count},
		{"shared_subscriptions/count", "", st.SubscriptionsShared.Count},
		{"retained messages/count", "", st.Retained.Count},
	} {
		if x.name != "" {
			p.set(e, x.name, strconv.FormatInt(x.value, 10))
		}
		if x.load != "" {
			p.setLoad(e, x.load, x.value, time.Duration(now-p.at))
		}
	}
	p.at = now
}

// readHeapSize returns the bytes of the process's heap objects, including those that the garbage collector has yet to free.
func readHeapSize() int64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// setLoad updates and publishes the moving averages of a counter.
func (p *mosquittoSys) setLoad(e *Engine, name string, count int64, elapsed time.Duration) {
	a := p.loads[name]
	if a == nil {
		a = &movingAverages{count: count}
		p.loads[name] = a
	} else {
		a.update(count, elapsed)
	}
	for i, period := range loadMinutes {
		p.set(e, "load/"+name+"/"+strconv.Itoa(period)+"min", strconv.FormatFloat(a.perMinute[i], 'f', 2, 64))
	}
}

// set publishes a value if it has changed.
func (p *mosquittoSys) set(e *Engine, name, value string) {
	if p.values[name] != value {
		p.values[name] = value
		e.publishOwn(mosquittoPrefix+name, []byte(value), true)
	}
}

// stop removes the retained values, which would otherwise look current forever.
func (p *mosquittoSys) stop(e *Engine) {
	for name := range p.values {
		e.CleanRetained(mosquittoPrefix + name)
	}
	*p = mosquittoSys{}
}
