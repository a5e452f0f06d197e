// Package deadletter stores the messages that the remote system of a connector did not accept, and lets an operator list,
// retry, repair and delete them.
//
// A dead letter is a message in a second outbox of its connector, so it is persisted, replicated, adopted and backed up
// like a queued message. A user property in front of the message's own properties records why it is there.
// Only the message's origin precedes it, because the engine recognizes a stored origin nowhere else.
package deadletter

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	headerProperty = "lacewing-dead-letter"
	maxReason      = 1000 // bytes
)

// The user properties of a row in the queue of a sink. RowID comes first. The correlation data holds the rule's input.
const (
	RowID     = "id"
	RowClient = "client"
	RowRule   = "rule"
	RowTopic  = "topic"
)

// QueueOf returns the name of the outbox that holds the dead letters of the named outbox.
func QueueOf(queue string) string { return engine.DeadLetterPrefix + queue }

// header is the value of headerProperty.
type header struct {
	ID     string     `json:"id"`
	At     time.Time  `json:"at"`
	Reason string     `json:"reason"`
	QoS    packet.QoS `json:"qos"`
	Expiry *uint32    `json:"expiry,omitempty"`
	// RetryID is the ID with which the row of a sink is queued again. The dead letters of release 0.11.0 and earlier ones lack it.
	RetryID string `json:"retry_id,omitempty"`
	// The dead letters of rules, and those of release 0.13.0 and earlier ones, have no destination.
	Destination
}

// RetryIDs assigns the IDs with which the rows of a sink are retried. The zero value is ready for use.
//
// A database has recorded the first ID of a dead letter's row as handled, so a retry needs another one. It is stored with the dead letter,
// and the row keeps it from then on. If a crash leaves the row both queued and among the dead letters, the database thus gets one ID twice,
// and writes the row once.
type RetryIDs struct {
	series string
	count  int
}

// MaxRetrySeries is the number of IDs in a series of retried rows. An operator retries them in any order, so it must be low enough that the
// position of a sink can record every gap.
const MaxRetrySeries = 1000

// retrySeriesPrefix begins the series of retried rows. Other series have only capital letters and digits.
const retrySeriesPrefix = "retry"

// IsRetryID reports whether the ID or the series of a row comes from [RetryIDs].
func IsRetryID(id string) bool { return strings.HasPrefix(id, retrySeriesPrefix) }

// assign returns the ID with which the row that has the given ID is retried.
func (r *RetryIDs) assign(id string) string {
	if IsRetryID(id) {
		return id
	}
	if r.series == "" || r.count == MaxRetrySeries {
		r.series, r.count = retrySeriesPrefix+rand.Text()[:12], 0
	}
	r.count++
	return r.series + "-" + strconv.Itoa(r.count)
}

// New returns the form in which m is stored as a dead letter. reason must not contain secrets. ids may be nil unless m is
// the row of a sink.
func New(m engine.Message, reason string, to Destination, ids *RetryIDs) *engine.Message {
	h := header{ID: rand.Text()[:16], At: time.Now().UTC(), Reason: reason[:min(len(reason), maxReason)], QoS: m.QoS, Destination: to}
	if m.HasExpiry {
		h.Expiry = new(m.Expiry)
	}
	if id, _, isRow := cutUserProperty(m.Properties, RowID); isRow && ids != nil {
		h.RetryID = ids.assign(string(id))
	}
	text, _ := json.Marshal(h) // the fields cannot fail, and the result is a valid MQTT string
	origin, own := cutOrigin(&m)
	m.Properties = append(origin.AddUser(headerProperty, string(text)), own...)
	m.QoS, m.HasExpiry, m.Expiry = 2, false, 0 // QoS 2 moves between nodes exactly once
	return &m
}

// open undoes New. A message without a readable header is returned unchanged, so that it can still be
// listed and deleted.
func open(x engine.OutboxEntry) (h header, m engine.Message) {
	m = x.Message
	origin, own := cutOrigin(&m)
	value, rest, ok := cutUserProperty(own, headerProperty)
	if !ok || json.Unmarshal(value, &h) != nil || !h.QoS.Valid() {
		return header{ID: strconv.FormatUint(x.Seq, 10), At: m.At, Reason: "unknown", QoS: m.QoS}, m
	}
	if m.Properties, m.QoS = rest, h.QoS; len(origin) > 0 {
		m.Properties = append(origin, rest...)
	}
	if h.Expiry != nil {
		m.HasExpiry, m.Expiry = true, *h.Expiry
	}
	return h, m
}

// identify returns the ID and the time that open finds. A search reads millions, so it avoids decoding the whole header.
func identify(x engine.OutboxEntry) (id string, at time.Time) {
	value, _, _ := cutUserProperty(engine.PublisherProperties(&x.Message), headerProperty)
	if rest, ok := bytes.CutPrefix(value, []byte(`{"id":"`)); ok {
		id, rest, _ := bytes.Cut(rest, []byte(`","at":"`))
		if text, _, _ := bytes.Cut(rest, []byte(`"`)); at.UnmarshalText(text) == nil {
			return string(id), at
		}
	}
	h, _ := open(x)
	return h.ID, h.At
}

// cutOrigin splits the properties of m into its stored origin, which may be empty, and the rest. Appending to the origin copies it.
func cutOrigin(m *engine.Message) (origin, rest packet.Properties) {
	rest = engine.PublisherProperties(m)
	return slices.Clip(m.Properties[:len(m.Properties)-len(rest)]), rest
}

// cutUserProperty removes the first property if it is the named user property.
func cutUserProperty(p packet.Properties, name string) (value, rest []byte, ok bool) {
	if len(p) > 0 && packet.PropertyID(p[0]) == packet.PropUser {
		for first, value := range p.User() {
			if string(first) == name {
				return value, p[1+2+len(first)+2+len(value):], true
			}
			break
		}
	}
	return nil, p, false
}
