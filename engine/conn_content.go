package engine

import (
	"fmt"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file enforces Zone.StrictTopics and Zone.MaxPayloadSize.

// isPortable reports whether every client must accept a text. Section 1.5.4 of MQTT 5.0 lets a receiver treat a control character or
// a noncharacter as a malformed packet, and libmosquitto does so again at each reconnection.
func isPortable[T string | []byte](text T) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return !strings.ContainsFunc(string(text[i:]), func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r) })
		}
	}
	return true
}

// hasPortableProperties is isPortable for the texts in the properties of a message.
func hasPortableProperties(p packet.Properties) bool {
	if len(p) == 0 {
		return true
	}
	for name, value := range p.User() {
		if !isPortable(name) || !isPortable(value) {
			return false
		}
	}
	return isPortable(p.ContentType()) && isPortable(p.ResponseTopic())
}

const unportablePropertyText = "a property has a control character or a noncharacter, and the zone has strict_topics"

// CheckContent returns an error if Zone.StrictTopics or Zone.MaxPayloadSize of the default zone rejects a message. It is for the messages
// that a connector receives from another broker, because a connector has no zone. name replaces the topic of p.
func (e *Engine) CheckContent(name string, p *packet.Publish) error {
	switch z := e.hostEngine().zones.get(DefaultZoneName).load(); {
	case z.MaxPayloadSize > 0 && len(p.Payload) > z.MaxPayloadSize:
		return fmt.Errorf("its payload of %d bytes exceeds zone.%s.max_payload_size", len(p.Payload), DefaultZoneName)
	case z.StrictTopics && (!isPortable(name) || !hasPortableProperties(p.Properties)):
		return fmt.Errorf("its topic or a property has a control character or a noncharacter, and zone.%s.strict_topics is on", DefaultZoneName)
	}
	return nil
}

// acceptsTopic reports whether the client may publish the characters of a topic.
func (c *Conn) acceptsTopic(z *Zone, en *topicEntry) bool {
	if en.isPortable = isPortable(en.topic); en.isPortable {
		return true
	}
	if !z.StrictTopics {
		c.reportUnportable(c.session.clientID, en.topic)
	}
	return !z.StrictTopics
}

// rejectPayload drops a message whose payload exceeds the zone's limit. Its publisher stays connected, because it would send the message again.
func (c *Conn) rejectPayload(b *Batch, p *packet.Publish, z *Zone) Next {
	key := "zone." + c.zone.Load().name + ".max_payload_size"
	if suppressed, ok := mayLog(&b.e.failureLogs.payloads, b.now); ok {
		b.e.log.Warn("message rejected: payload too large", "clientid", clipName(c.clientID()), "topic", clipName(b.msg.Topic),
			"size", len(p.Payload), "limit", z.MaxPayloadSize, "key", key, loglimit.Key, suppressed)
	}
	return c.rejectBecause(b, p, packet.ImplementationSpecificError, "the payload exceeds "+key)
}

// unportableTopics keeps the alarm about accepted topics that some clients reject.
type unportableTopics struct {
	summary atomic.Pointer[string] // of the first such topic since the last tick
	clearAt int64                  // guarded by Engine.stepping; 0 while the alarm is not raised
}

// reportUnportable leaves the alarm to the next tick, because raising it publishes a message.
func (c *Conn) reportUnportable(clientID, name string) {
	if u := &c.l.e.unportable; u.summary.Load() == nil {
		zone := c.zone.Load().name
		if c.l.outbox != nil { // see CheckContent
			zone = DefaultZoneName
		}
		u.summary.Store(new(fmt.Sprintf("The client %q has used the topic %q. Subscribers that use libmosquitto fail when they receive it. "+
			"To reject such topics, turn on zone.%s.strict_topics.", clipName(clientID), clipName(name), zone)))
		c.l.e.resumeTicks()
	}
}

func (u *unportableTopics) tick(e *Engine, now int64) {
	if summary := u.summary.Swap(nil); summary != nil {
		u.clearAt = now + int64(alarm.UnportableTopic.Lifetime)
		e.alarms.Update(alarm.UnportableTopic.New(*summary))
	} else if u.clearAt != 0 && now > u.clearAt {
		u.clearAt = 0
		e.alarms.Clear(alarm.UnportableTopic.ID())
	}
}
