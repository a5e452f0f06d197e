package rulesql

import (
	"math"
	"strings"
)

// Birth holds the names and data types that a Sparkplug birth certificate declares. It is immutable.
type Birth struct {
	byAlias map[uint64]*declaration
	byName  map[string]*declaration
	size    int
}

type declaration struct {
	name     string
	dataType dataType
	members  *Birth // of a template instance
}

// declarationSize is the approximate memory of a declaration and its map entries, without its name.
const declarationSize = 128

// ParseBirth reads the payload of an NBIRTH or DBIRTH. The result does not refer to it. If quick is set, the error may be [ErrSlow].
func ParseBirth(payload []byte, quick bool) (b *Birth, err error) {
	err = withBudget("the birth certificate", payload, quick, func(a args, payload string) error {
		payload, _, _ = a.unpack(payload)
		b = a.readBirth(payloadMessage, payload, 0)
		return nil
	})
	return b, err
}

func (a args) readBirth(parent messageID, data string, depth int) *Birth {
	b := &Birth{byAlias: map[uint64]*declaration{}, byName: map[string]*declaration{}, size: 4 * declarationSize}
	a.e.spend(b.size)
	a.eachMetric(parent, data, depth, func(m metric) {
		if !m.name.present() {
			return
		}
		a.e.spend(declarationSize)
		d := &declaration{name: strings.Clone(m.name.s), dataType: m.dataType}
		if m.value.present() && m.value.message == templateMessage {
			d.members = a.readBirth(templateMessage, m.value.s, depth+2)
			b.size += d.members.size
		}
		b.byName[d.name], b.size = d, b.size+declarationSize+len(d.name)
		if !m.alias.present() {
			return
		}
		if other, taken := b.byAlias[m.alias.n]; taken && (other == nil || other.name != d.name) {
			d = nil // the alias is ambiguous
		}
		b.byAlias[m.alias.n] = d
	})
	return b
}

// Size returns the approximate memory of b, in bytes.
func (b *Birth) Size() int { return b.size }

// find returns the declaration of a metric, or nil. b may be nil.
func (b *Birth) find(m *metric) *declaration {
	switch {
	case b == nil:
	case m.name.present():
		return b.byName[m.name.s]
	case m.alias.present():
		return b.byAlias[m.alias.n]
	}
	return nil
}

// UnknownBirth is the reason why no birth certificate can be trusted for an input.
type UnknownBirth string

// Error returns the reason.
func (u UnknownBirth) Error() string { return string(u) }

// SparkplugHeader has the numbers that tie a Sparkplug message to a session. An absent one is negative.
type SparkplugHeader struct {
	Timestamp, Seq int64
	BdSeq          int64 // the metric that pairs an NDEATH with its NBIRTH
}

// ReadSparkplugHeader returns as much of a payload's header as it can read in a time that is linear in the payload's size. It reads the
// metrics only if withBdSeq is set.
func ReadSparkplugHeader(payload []byte, withBdSeq bool) SparkplugHeader {
	h := SparkplugHeader{-1, -1, -1}
	read := func(a args, data string) (compressed bool) {
		a.e.work = math.MaxInt
		a.eachField(payloadMessage, data, 0, func(number int, v wireValue) {
			switch {
			case number == 1:
				h.Timestamp = int64(v.n)
			case number == metricsField && withBdSeq:
				// In an NDEATH, it may have only an alias.
				if m := a.readMetric(v.s, 1); m.name.s == "bdSeq" || (!m.name.present() && h.BdSeq < 0) {
					h.BdSeq = int64(m.value.n)
				}
			case number == 3:
				h.Seq = int64(v.n)
			case number == 4:
				compressed = v.s == compressedUUID
			}
		})
		return compressed
	}
	// A rule that decodes a damaged payload reports the error.
	_ = withBudget("the header", payload, true, func(a args, data string) error {
		if read(a, data) {
			a.e.work = quickWork
			data, _, _ = a.unpack(data)
			read(a, data)
		}
		return nil
	})
	return h
}

// Undeclared is the reason for Catalog.ReportUnknownMetric if the birth lacks a metric.
const Undeclared = "the birth does not give the metric a unique name and a data type"
