package sink

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// A queued row has a copy of its message's topic, client ID and payload, up to their limits. The property "in" says whether those are
// complete, and has what else a repair needs: "FLAGS,SHIFT". SHIFT is the number of nanoseconds by which the row's time follows that of
// the message. Both numbers are in base 36. If the row cannot be repaired, there are only the flags. Only the first row of an input has the property and the payload.

// The flags are stored, so their values must not change.
const (
	factSeveralRows = 1 << iota
	factNoMessage
	factLongPayload
	factLongTopic
	factLongClientID
	factLongUsername
	factRetain
	factDup
	factQoS // and the next bit

	factObstacles = factSeveralRows | factNoMessage | factLongPayload | factLongTopic
)

// maxOrigin is the size of the longest origin that is stored, in bytes.
const maxOrigin = 1 << 10

func flagIf(condition bool, flag uint64) uint64 {
	if condition {
		return flag
	}
	return 0
}

// appendFacts appends the properties for a repair. nanoseconds is the row's unique time.
func (r *Row) appendFacts(p packet.Properties, nanoseconds int64) packet.Properties {
	if r.Index > 0 {
		return p
	}
	m := r.Message
	flags := flagIf(!r.IsOnly, factSeveralRows) | flagIf(m == nil, factNoMessage) | flagIf(len(r.Input) > maxInput, factLongPayload) |
		flagIf(label(r.Topic) != r.Topic, factLongTopic)
	var scratch [32]byte
	if flags != 0 {
		return p.AddUser(inputProperty, string(strconv.AppendUint(scratch[:0], flags, 36)))
	}
	username := label(m.Username)
	if m.HasUsername {
		p = p.AddUser(userProperty, username)
	}
	if r.Origin.Kind() == rulesql.Object {
		if text := string(rulesql.Row{Value: r.Origin}.AppendJSON(nil)); len(text) <= maxOrigin && packet.ValidText(text) {
			p = p.AddUser(originProperty, text)
		}
	}
	flags = r.cutNames | flagIf(label(r.ClientID) != r.ClientID, factLongClientID) | flagIf(username != m.Username, factLongUsername) |
		flagIf(m.Retain, factRetain) | flagIf(m.Dup, factDup) | uint64(m.QoS)*factQoS
	text := strconv.AppendInt(append(strconv.AppendUint(scratch[:0], flags, 36), ','), nanoseconds-r.Time.UnixNano(), 36)
	return p.AddUser(inputProperty, string(text))
}

// A Letter is a row that has become a dead letter, with the message from which it came.
type Letter struct {
	Rule    string
	Message engine.Message // without properties
	Origin  rulesql.Value  // undefined unless it was stored
	// The names that were too long to be stored. Message has only their beginning.
	LacksClientID, LacksUsername bool

	stored *engine.Message
	row    queuedRow
}

// ReadLetter returns the message of a stored row. Its error says why the row does not have that message, and quotes nothing.
func ReadLetter(stored *engine.Message) (*Letter, error) {
	l, properties := &Letter{stored: stored}, packet.Properties(stored.Properties)
	l.row.readProperties(properties)
	facts := ""
	for name, value := range properties.User() {
		switch string(name) {
		case deadletter.RowRule:
			l.Rule = string(value)
		case deadletter.RowTopic:
			l.Message.Topic = string(value)
		case userProperty:
			l.Message.Username, l.Message.HasUsername = string(value), true
		case originProperty:
			l.Origin, _ = rulesql.ParseJSON(string(value)) // undefined after an error
		case inputProperty:
			facts = string(value)
		}
	}
	flagsText, shiftText, _ := strings.Cut(facts, ",")
	flags, flagsErr := strconv.ParseUint(flagsText, 36, 64)
	shift, shiftErr := strconv.ParseInt(shiftText, 36, 64)
	switch {
	case facts == "" && len(properties.CorrelationData()) == 0:
		return nil, errors.New("its message had several rows for this sink, or an earlier release has stored it")
	case facts == "":
		return nil, errors.New("an earlier release has stored it, without recording whether it has its whole message")
	case flagsErr != nil, shiftErr != nil && flags&factObstacles == 0:
		return nil, errors.New("the record of its message is damaged")
	case flags&factNoMessage != 0:
		return nil, errors.New("it comes from an event or a source, and not from a published message")
	case flags&factSeveralRows != 0:
		return nil, errors.New("its message had several rows for this sink, and the others may have been written")
	case flags&factLongPayload != 0:
		return nil, fmt.Errorf("it has only the first %d bytes of its message's payload", maxInput)
	case flags&factLongTopic != 0:
		return nil, fmt.Errorf("it has only the first %d bytes of its message's topic", maxLabel)
	}
	m := &l.Message
	m.Payload, m.From, m.At = properties.CorrelationData(), l.row.client, time.Unix(0, l.row.time-shift)
	m.Retain, m.Dup, m.QoS = flags&factRetain != 0, flags&factDup != 0, packet.QoS(flags/factQoS&3)
	l.LacksClientID, l.LacksUsername = flags&factLongClientID != 0, flags&factLongUsername != 0
	return l, nil
}

// Has reports whether r is the row that the dead letter already has.
func (l *Letter) Has(r Row) bool {
	return bytes.Equal(r.AppendStored(nil), l.stored.Payload) && r.Body == l.row.body && r.JSON == l.row.json && bytes.Equal(r.Marks(), l.row.marks)
}

// CheckRow returns an error if the sink's templates cannot make a request of r.
func (k *Sink) CheckRow(r Row) error {
	s := k.status.Load().settings
	if s == nil {
		return errors.New("the sink has no valid settings on this node")
	}
	if _, err := s.target.preview(r.sample()); err != nil {
		return errors.New(s.config.Hide(err.Error()))
	}
	return nil
}

var errHalfFull = errors.New("the queue is more than half full; repair the remaining dead letters when it is shorter")

// Replace queues the new rows of a dead letter, which the caller then removes. As a backfill does, it leaves half of the queue to live messages.
//
// The first row takes the place of the old one. It has the same time, and retryID if that is set, so that a database writes it once even if a
// crash makes an operator repeat the repair.
func (k *Sink) Replace(l *Letter, rows []Row, retryID string) error {
	if k.HalfFull() {
		return errHalfFull
	}
	for i, r := range rows {
		r.cutNames = flagIf(l.LacksClientID, factLongClientID) | flagIf(l.LacksUsername, factLongUsername)
		series, number, nanoseconds := "", uint64(0), l.row.time
		if i == 0 {
			series, number = splitID(retryID)
		} else {
			nanoseconds = uniqueTime(&k.lastRecordedTime, r.Time)
		}
		if number == 0 {
			series, number = k.series, k.count.Add(1)
		}
		m := &engine.Message{
			Topic: rowTopic, QoS: 2, At: l.stored.At, Payload: r.AppendStored(nil),
			Properties: r.appendProperties(nil, series, number, nanoseconds, l.row.via),
		}
		if !k.queue.HasRoom(m) {
			return errHalfFull
		}
		if err := k.queue.Transfer(m); err != nil {
			return err
		}
	}
	return nil
}
