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

// This file enforces Zone.StrictTopics and Zone.StrictMessages, which keep the text of one client from stopping its subscribers.

// IsUnportable reports whether a client may reject a text with r. Section 1.5.4 of MQTT 5.0 lets a receiver treat a control character or
// a noncharacter as a malformed packet, and libmosquitto does so again at each reconnection.
func IsUnportable(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r)
}

// isPortable reports whether every client must accept a text.
func isPortable[T string | []byte](text T) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return !strings.ContainsFunc(string(text[i:]), IsUnportable)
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

// The reasons for a rejection, as the event log gives them.
const (
	unportableSuffix       = " has a control character or a noncharacter, which the zone's strict_topics rejects"
	unportableTopicText    = "the topic" + unportableSuffix
	unportableFilterText   = "the filter" + unportableSuffix
	unportablePropertyText = "a property" + unportableSuffix
	unportableWillText     = "the will" + unportableSuffix
)

func (z *Zone) checksTexts() bool { return z.StrictTopics || z.StrictMessages }

// RejectsCharacters reports whether the zone rejects the characters of a client's topic or filter.
func (z *Zone) RejectsCharacters(name string) bool { return z.checksTexts() && !isPortable(name) }

// acceptsTopic reports whether the client may publish the characters of a topic.
func (c *Conn) acceptsTopic(b *Batch, z *Zone, en *topicEntry) bool {
	switch en.isPortable = isPortable(en.topic); {
	case en.isPortable:
		return true
	case z.checksTexts() && c.ofClient(): // a connector calls CheckContent instead
		c.reportRejectedText(b, c.zone.Load(), c.session.clientID, "message", en.topic)
		return false
	}
	c.reportAcceptedTopic(c.session.clientID, en.topic)
	return true
}

// acceptsProperties is acceptsTopic for the properties of b.msg.
func (c *Conn) acceptsProperties(b *Batch, z *Zone, p packet.Properties) bool {
	if !z.checksTexts() || !c.ofClient() || hasPortableProperties(p) {
		return true
	}
	c.reportRejectedText(b, c.zone.Load(), c.session.clientID, "message", b.msg.Topic)
	return false
}

// checkWillTexts returns a failure code if a will has an unportable text.
func checkWillTexts(w *packet.Will) packet.ReasonCode {
	switch {
	case !isPortable(w.Topic):
		return packet.TopicNameInvalid
	case !hasPortableProperties(w.Properties):
		return packet.ImplementationSpecificError
	}
	return packet.Success
}

// screenWillTexts returns a failure code if the zone of the listener or of the tenant rejects a text of a will, and then counts the will as
// dropped. The client's mountpoint is set.
func (c *Conn) screenWillTexts(b *Batch, client ClientName, w packet.Will) packet.ReasonCode {
	w.Topic = b.e.MountTopic(c.mountpoint, w.Topic) // a mountpoint can contain the client's names
	code := checkWillTexts(&w)
	if code == packet.Success || !c.ofClient() {
		return packet.Success
	}
	for _, zone := range [...]*zoneRef{c.zone.Load(), c.l.opts.Load().zone} {
		if zone.load().checksTexts() {
			b.counts[MessagesDropped]++
			c.fireEvent(ClientEvent{Kind: PublishRefused, Client: client, Code: code, Topic: w.Topic, Text: unportableWillText})
			c.reportRejectedText(b, zone, client.ClientID, "will", w.Topic)
			return code
		}
	}
	if code == packet.TopicNameInvalid {
		c.reportAcceptedTopic(client.ClientID, w.Topic)
	}
	return packet.Success
}

// unportableTexts keeps the alarm about texts that some clients reject.
type unportableTexts struct {
	summary    atomic.Pointer[string] // of the first such text since the last tick
	clearAt    int64                  // guarded by Engine.stepping; 0 while the alarm is not raised
	rejections loglimit.Limiter
}

// reportRejectedText logs the rejection of a message, a will or a subscription, and has the alarm raised. An operator who has chosen
// Zone.StrictTopics expects rejections, and gets no alarm.
func (c *Conn) reportRejectedText(b *Batch, zone *zoneRef, clientID, kind, name string) {
	u, key := &b.e.unportable, "zone."+zone.name+".strict_topics"
	if suppressed, ok := mayLog(&u.rejections, b.now); ok {
		b.e.log.Warn("text with a control character or a noncharacter rejected", "clientid", clipName(clientID), "kind", kind,
			"topic", clipName(name), "key", key, loglimit.Key, suppressed)
	}
	if !zone.load().StrictTopics {
		u.note(b.e, func() string {
			return fmt.Sprintf("A %s of the client %q for %q was rejected, because its topic or a property has a control character or a noncharacter. "+
				"Fix the client, or set %s = off if no subscriber uses libmosquitto.", kind, clipName(clientID), clipName(name), key)
		})
	}
}

// reportAcceptedTopic has the alarm raised for an unportable topic that subscribers can receive.
func (c *Conn) reportAcceptedTopic(clientID, name string) {
	c.l.e.unportable.note(c.l.e, func() string {
		zone := c.zone.Load().name
		if c.l.outbox != nil { // see CheckContent
			zone = DefaultZoneName
		}
		return fmt.Sprintf("The client %q has used the topic %q. Subscribers that use libmosquitto fail when they receive it. "+
			"To reject such topics, turn on zone.%s.strict_topics.", clipName(clientID), clipName(name), zone)
	})
}

// note leaves the alarm to the next tick, because raising it publishes a message.
func (u *unportableTexts) note(e *Engine, describe func() string) {
	if u.summary.Load() == nil {
		u.summary.Store(new(describe()))
		e.resumeTicks()
	}
}

func (u *unportableTexts) tick(e *Engine, now int64) {
	if summary := u.summary.Swap(nil); summary != nil {
		u.clearAt = now + int64(alarm.UnportableTopic.Lifetime)
		e.alarms.Update(alarm.UnportableTopic.New(*summary))
	} else if u.clearAt != 0 && now > u.clearAt {
		u.clearAt = 0
		e.alarms.Clear(alarm.UnportableTopic.ID())
	}
}
