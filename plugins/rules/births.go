package rules

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// maxBirthCache limits the memory of the parsed birth certificates, in bytes.
const maxBirthCache = 64 << 20

// birthCache holds the parsed form of the birth certificates that the plugin sparkplug has retained. An entry is valid for as long
// as its message is the retained one, so a birth on any node replaces it without a notification.
type birthCache struct {
	pluginActive atomic.Bool // see Engine.storesBirths

	mu      sync.RWMutex // guards the fields below
	entries map[string]parsedBirth
	size    int
}

type parsedBirth struct {
	of    *engine.Message
	birth *rulesql.Birth // nil if the certificate cannot be decoded
	size  int
}

// get returns the content of a certificate, or nil if it cannot be decoded. Its only error is rulesql.ErrSlow.
func (c *birthCache) get(m *engine.Message, quick bool) (*rulesql.Birth, error) {
	c.mu.RLock()
	p := c.entries[m.Topic]
	c.mu.RUnlock()
	if p.of == m {
		return p.birth, nil
	}
	birth, err := rulesql.ParseBirth(m.Payload, quick)
	if err == rulesql.ErrSlow {
		return nil, err
	}
	const entrySize = 256
	p = parsedBirth{m, birth, entrySize + len(m.Topic) + len(m.Payload)} // the entry can outlive the retained message
	if birth != nil {
		p.size += birth.Size()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size += p.size - c.entries[m.Topic].size
	delete(c.entries, m.Topic)
	for name, other := range c.entries { // in random order, which suits edge nodes that report in turns
		if c.size <= maxBirthCache {
			break
		}
		c.size -= other.size
		delete(c.entries, name)
	}
	c.entries[m.Topic] = p
	return birth, nil
}

// storesBirths reports whether the plugin sparkplug is loaded. Without it, certificates may be outdated or forged. Asking is slow,
// so a positive answer is remembered until Engine.maintain resets it.
func (e *Engine) storesBirths() bool {
	if e.births.pluginActive.Load() {
		return true
	}
	active := e.env.Active != nil && e.env.Active(spbtopic.Plugin)
	e.births.pluginActive.Store(active)
	return active
}

// Birth implements rulesql.Catalog.
func (in *input) Birth(quick bool) (*rulesql.Birth, error) {
	if in.m == nil || !in.e.current.Load().file.MapAliases || !in.e.storesBirths() {
		return nil, nil
	}
	t, ok := spbtopic.Parse(in.m.Topic)
	if !ok {
		return nil, nil
	}
	// Times are compared in milliseconds, because some stored inputs have no more. A live message always follows its birth, whatever
	// the clocks say.
	broker := in.e.env.Engine
	certificate := broker.RetainedOf(t.Certificate())
	if certificate == nil || in.recorded && certificate.At.UnixMilli() > in.m.At.UnixMilli() {
		return nil, nil
	}
	if t.Device != "" { // an NBIRTH ends the births of the edge node's devices
		t.Device = ""
		if edge := broker.RetainedOf(t.Certificate()); edge != nil && edge.At.UnixMilli() > certificate.At.UnixMilli() && !(in.recorded && edge.At.UnixMilli() > in.m.At.UnixMilli()) {
			return nil, nil
		}
	}
	return in.e.births.get(certificate, quick)
}

// ReportUnknownMetric implements rulesql.Catalog.
func (in *input) ReportUnknownMetric() {
	if in.m == nil || !in.e.current.Load().file.MapAliases {
		return
	}
	advice := "have the edge node publish its births again"
	if !in.e.storesBirths() {
		advice = "run lacewing ctl plugins load sparkplug --all-nodes, and then " + advice
	}
	in.e.eventAlarms.Raise(alarm.SparkplugUnknownMetric.New(fmt.Sprintf("no birth certificate declares a metric on %.200q: %s", in.m.Topic, advice)))
}

// Schema implements rulesql.Catalog.
func (in *input) Schema(name string) rulesql.Schema {
	return in.e.current.Load().file.Schemas[name].Schema
}

var _ rulesql.Catalog = (*input)(nil)
