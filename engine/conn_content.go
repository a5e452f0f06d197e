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

// isPortableTopic reports whether every client must accept a topic. Section 1.5.4 of MQTT 5.0 lets a receiver treat a control character or
// a noncharacter as a malformed packet, and libmosquitto does so again at each reconnection.
func isPortableTopic(name string) bool {
	for i := range len(name) {
		if name[i] < ' ' || name[i] > '~' {
			return !strings.ContainsFunc(name[i:], func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r) })
		}
	}
	return true
}

// acceptsTopic reports whether the client may publish the characters of a topic.
func (c *Conn) acceptsTopic(z *Zone, en *topicEntry) bool {
	if en.isPortable = isPortableTopic(en.topic); en.isPortable {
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
		u.summary.Store(new(fmt.Sprintf("The client %q has used the topic %q. Subscribers that use libmosquitto fail when they receive it. "+
			"To reject such topics, turn on zone.%s.strict_topics.", clipName(clientID), clipName(name), c.zone.Load().name)))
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
