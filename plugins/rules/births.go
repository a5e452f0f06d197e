package rules

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbsession"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// maxBirthCache limits the memory of the parsed birth certificates, in bytes.
const maxBirthCache = 64 << 20

// The reasons why the birth of a message is unknown. They are stored with each affected row.
const (
	errNoPlugin      rulesql.UnknownBirth = "the plugin sparkplug is not loaded"
	errNoNodeBirth   rulesql.UnknownBirth = "the NBIRTH of the session is not stored"
	errNoDeviceBirth rulesql.UnknownBirth = "the DBIRTH of the session is not stored"
	errDamagedBirth  rulesql.UnknownBirth = "the birth cannot be decoded"
	errDead          rulesql.UnknownBirth = "no NBIRTH has followed the NDEATH"
	errUnreadable    rulesql.UnknownBirth = "the stored state of the session is unreadable"
	errGap           rulesql.UnknownBirth = "a birth may have been missed (gap in seq, or outage of a bridge)"
)

// birthCache holds the parsed form of births. The entry of a certificate has its topic as the key. It is valid for as long as its
// message is the retained one, so a birth on any node replaces it without a notification.
type birthCache struct {
	pluginActive atomic.Bool // see Engine.storesBirths

	mu      sync.RWMutex // guards the fields below
	entries map[string]parsedBirth
	size    int
}

type parsedBirth struct {
	of        *engine.Message
	birth     *rulesql.Birth // nil if the certificate cannot be decoded
	timestamp int64          // by the edge node's clock; negative if it is absent
	checksum  uint32
	size      int
}

func (p parsedBirth) content() (*rulesql.Birth, error) {
	if p.birth == nil {
		return nil, errDamagedBirth
	}
	return p.birth, nil
}

// precedes reports whether p was published before other. A bridge delivers stored certificates in any order, so their times of arrival
// are the last resort.
func (p parsedBirth) precedes(other parsedBirth) bool {
	if p.timestamp >= 0 && other.timestamp >= 0 {
		return p.timestamp < other.timestamp && !spbsession.Follows(p.of.Properties, other.checksum)
	}
	return p.of.At.UnixMilli() < other.of.At.UnixMilli()
}

func (c *birthCache) lookUp(key string) parsedBirth {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.entries[key]
}

// get returns the parsed form of the birth m. Its only error is rulesql.ErrSlow.
func (c *birthCache) get(key string, m *engine.Message, quick bool) (parsedBirth, error) {
	if p := c.lookUp(key); p.of == m {
		return p, nil
	}
	birth, err := rulesql.ParseBirth(m.Payload, quick)
	if err == rulesql.ErrSlow {
		return parsedBirth{}, err
	}
	const entrySize = 256
	p := parsedBirth{
		of: m, birth: birth, timestamp: rulesql.ReadSparkplugHeader(m.Payload, false).Timestamp, checksum: spbsession.Checksum(m.Payload),
		size: entrySize + len(m.Topic) + len(m.Payload), // the entry can outlive the retained message
	}
	if birth != nil {
		p.size += birth.Size()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size += p.size - c.entries[key].size
	delete(c.entries, key)
	for name, other := range c.entries { // in random order, which suits edge nodes that report in turns
		if c.size <= maxBirthCache {
			break
		}
		c.size -= other.size
		delete(c.entries, name)
	}
	c.entries[key] = p
	return p, nil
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
	if in.m == nil || !in.e.current.Load().file.MapAliases {
		return nil, nil
	}
	t, ok := spbtopic.Parse(in.m.Topic)
	if !ok || t.IsBirth() { // a birth describes itself
		return nil, nil
	}
	p, hasGap, err := in.certifiedBirth(t, quick)
	// The certificates need no search, and outlast the stream's limits. Only the stream can order the messages of one millisecond,
	// and show where a gap began that was noticed late.
	if in.place.Stream != "" && (err != nil || hasGap || p.of.At.UnixMilli() == in.m.At.UnixMilli()) {
		if recorded, why := in.e.recordedBirth(in.place, t, in.m.At); why != errNoNodeBirth {
			p, err = recorded, why
		}
	}
	if err != nil {
		return nil, err
	}
	return p.content()
}

// isLive reports whether the input's message has just arrived. It then follows the certificates, whatever the clocks say.
func (in *input) isLive() bool { return !in.recorded && in.event == rulesql.MessagePublish }

// certifiedBirth returns the retained certificate for the input's topic t, if it belongs to the input's session. Times are compared in
// milliseconds, because some stored inputs have no more. hasGap reports that the session has a gap, possibly a later one.
func (in *input) certifiedBirth(t spbtopic.Topic, quick bool) (_ parsedBirth, hasGap bool, _ error) {
	if !in.e.storesBirths() {
		return parsedBirth{}, false, errNoPlugin
	}
	arrived, sent := int64(math.MaxInt64), int64(-1)
	if !in.isLive() {
		arrived, sent = in.m.At.UnixMilli(), rulesql.ReadSparkplugHeader(in.m.Payload, false).Timestamp
	}
	find := func(t spbtopic.Topic, missing error) (parsedBirth, error) {
		m := in.e.env.Engine.RetainedOf(t.Certificate())
		if m == nil || m.At.UnixMilli() > arrived {
			return parsedBirth{}, missing
		}
		p, err := in.e.births.get(m.Topic, m, quick)
		if err == nil && sent >= 0 && sent < p.timestamp { // the clocks of two nodes may differ
			err = missing
		}
		return p, err
	}
	edge, err := find(t.EdgeNode(), errNoNodeBirth)
	if err != nil {
		return edge, false, err
	}
	doubt, readable := spbsession.DoubtOf(in.e.env.Engine, t, edge.checksum)
	hasGap = doubt.Gap != 0 && in.e.current.Load().file.CheckSeq
	switch {
	case !readable:
		return edge, hasGap, errUnreadable
	case doubt.Death != 0 && doubt.Death <= arrived && t.Type != "NDEATH":
		return edge, hasGap, errDead
	case hasGap && doubt.Gap <= arrived:
		return edge, hasGap, errGap
	case t.Device == "":
		return edge, hasGap, nil
	}
	device, err := find(t, errNoDeviceBirth)
	if err == nil && device.precedes(edge) { // an NBIRTH ends the births of the edge node's devices
		err = errNoDeviceBirth
	}
	return device, hasGap, err
}

// Schema implements rulesql.Catalog.
func (in *input) Schema(name string) rulesql.Schema {
	if s := in.e.current.Load().schemas[name]; s != nil {
		return s.compiled
	}
	return nil
}

var _ rulesql.Catalog = (*input)(nil)
