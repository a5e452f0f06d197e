package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// handleClientPublish decodes a client's PUBLISH into b.msg, validates it against the zone's limits, and routes it.
// The payload stays in the read buffer, and is copied only if a session or the retainer needs to keep it.
//
// A violation of the protocol, or of what the CONNACK has announced, ends the connection (fail). A message that exceeds another
// limit is rejected (reject). Nothing is routed or stored before all checks have passed.
func (c *Conn) handleClientPublish(b *Batch, flags byte, body []byte) Next {
	p := &b.in
	if err := p.Decode(c.version, flags, body); err != nil && !c.decodeLenient(p, flags, body) {
		b.counts[PacketsPublishReceived]++
		return c.fail(b, err)
	}
	b.counts[PacketsPublishReceived]++
	b.counts[MessagesReceived]++
	b.counts[PayloadReceived] += int64(len(p.Payload))
	b.counts[MessagesQoS0Received+2*Metric(p.QoS)]++
	z := c.zone.load()
	if c.version == packet.V5 {
		if code := c.resolveAlias(b, p, z); code != packet.Success {
			return c.fail(b, code)
		}
	}
	if code := z.checkPublish(p.QoS, p.Retain); code != packet.Success {
		return c.fail(b, code)
	}
	if z.MaxTopicLen > 0 && len(p.Topic) > z.MaxTopicLen {
		b.msg = Message{} // the rejection must not be reported with the previous message
		return c.rejectTopic(b, p)
	}
	name := p.Topic
	if c.mountpoint != "" {
		if len(c.mountpoint)+len(name) > packet.MaxString {
			return c.fail(b, packet.TopicNameInvalid)
		}
		b.name = b.name[:0]
		if at := mountOffset(b.e, c.mountpoint, name); at > 0 {
			b.name, name = append(b.name, name[:at]...), name[at:]
		}
		b.name = append(append(b.name, c.mountpoint...), name...)
		name = b.name
		var ok bool
		p.Properties, ok = c.mountResponseTopic(p.Properties)
		if !ok {
			return c.fail(b, packet.TopicNameInvalid)
		}
	}
	en := b.lookup(name)
	if en.topic[0] == '$' && c.tenant == nil {
		if n := b.e.tenants.repeatedMountpoint(en.topic); n > 0 {
			en = b.lookup(name[n:])
		}
	}
	if c.mountpoint == "" {
		p.Known = en.topic // the next Decode need not validate the same topic again
	}
	// The load spares an atomic write for all but the first message of each QoS.
	if bit := uint32(publishedQoS0) << (p.QoS & 3); c.published.Load()&bit == 0 {
		c.published.Or(bit)
	}
	s := c.session
	m := &b.msg
	*m = Message{} // setting the fields in the literal would build a temporary and copy it (BenchmarkForward)
	m.Topic, m.Payload, m.QoS, m.Retain, m.Dup = en.topic, p.Payload, p.QoS, p.Retain, p.Dup
	m.From, m.Username, m.HasUsername = s.clientID, c.username, c.hasUsername
	b.setReceived(m)
	m.HasExpiry, m.Expiry, m.Properties = p.HasExpiry, p.Expiry, p.Properties
	if b.e.traces.Load() != nil {
		c.tracePublish(b, m, false, p.QoS, p.Retain, p.Dup, p.PacketID)
	}
	// The levels of the mountpoint do not count against the client.
	if z.MaxTopicLevels > 0 && levels(en.topic)-c.mounted > z.MaxTopicLevels {
		return c.rejectTopic(b, p)
	}
	if !en.isPortable && !c.acceptsTopic(b, z, en) {
		// By default, an MQTT 3 publisher stays connected, because it would send the message again, ahead of all its later ones.
		if z.StrictTopics && p.QoS > 0 && c.version != packet.V5 {
			c.fireEvent(ClientEvent{Kind: PublishRefused, Code: packet.TopicNameInvalid, Topic: en.topic, Text: unportableTopicText})
			return c.rejectTopic(b, p)
		}
		return c.rejectBecause(b, p, packet.TopicNameInvalid, unportableTopicText)
	}
	if len(p.Properties) > 0 && !c.acceptsProperties(b, z, p.Properties) {
		return c.rejectBecause(b, p, packet.ImplementationSpecificError, unportablePropertyText)
	}
	if z.MaxPayloadSize > 0 && len(p.Payload) > z.MaxPayloadSize {
		return c.rejectPayload(b, p, z)
	}
	if z.StrictMode && p.CheckPayload() != nil {
		return c.reject(b, p, packet.PayloadFormatInvalid)
	}
	if b.e.origins.isOn.Load() {
		b.stamped = slices.Grow(b.stamped[:0], len(m.Properties)+usualOriginSize)
		c.stampOrigin(b.stamped, m)
	}
	return c.authorizeAndRoute(b, p, z, en, 0)
}

// checkPublish returns a failure code if the zone does not support the QoS or the retain flag.
func (z *Zone) checkPublish(qos packet.QoS, retain bool) packet.ReasonCode {
	if qos > z.MaxQoS { // [MQTT-3.2.2-11]
		return packet.QoSNotSupported
	}
	if retain && !z.RetainAvailable { // [MQTT-3.2.2-14]
		return packet.RetainNotSupported
	}
	return packet.Success
}

// authorizeAndRoute publishes b.msg if the access rules and the Publish hooks allow it. p is the packet that carried
// the message, and en is the cache entry for its topic. first is the index of the first hook to call, which is nonzero
// when the message continues after an ACL lookup.
func (c *Conn) authorizeAndRoute(b *Batch, p *packet.Publish, z *Zone, en *topicEntry, first int) Next {
	if p.QoS > 0 && !b.hasRoutes && first == 0 && !b.mayPublish() {
		return c.publishAfterCatchUp(b, p, en.topic)
	}
	if t := &b.e.waitingWills; t.clients.Load() > 0 && first == 0 && t.pending(c.session.clientID) != nil {
		return c.publishAfterWill(b, p, en.topic)
	}
	if p.QoS == 2 {
		known, code := c.session.recordQoS2(b, c, p.PacketID, z)
		if code != packet.Success {
			return c.fail(b, code)
		}
		if known {
			c.acknowledge(b, p, packet.Success, nil)
			return ReadOn
		}
	}
	if !c.allowed(b, ActionPublish, en.topic, permission.OptionsOf(p.QoS, p.Retain)) {
		if b.unknown != nil {
			return c.postponePublish(b, p, en.topic, first)
		}
		b.counts[PublishAuthError]++
		return c.reject(b, p, packet.NotAuthorized)
	}
	h := b.e.hooks.Load()
	if len(h.publish) > first && (!h.dollarOnly || strings.HasPrefix(en.topic, "$") || first > 0 || c.l.outbox != nil) {
		if h.screensDelayed(en.topic) {
			return c.screenDelayed(b, p, en, h, first)
		}
		if await := h.turnFor(&b.msg); await != nil {
			return c.offloadHooks(b, p, h.publish, first, await)
		}
		return c.hookAndRoute(b, p, en, h, first)
	}
	return c.validateAndRoute(b, p, en, h)
}

// hookAndRoute passes b.msg to the Publish hooks of h from index first, and then routes it. A script can be slow and one read can have
// thousands of messages, so the hooks count against the time of an event loop's round.
func (c *Conn) hookAndRoute(b *Batch, p *packet.Publish, en *topicEntry, h *hookSet, first int) Next {
	if b.role == eventLoop && !b.hasBudget() {
		return c.postponeRouting(b, p, inNextRound, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
			return c.hookAndRoute(b, p, en, h, first)
		})
	}
	en, next := c.runPublishHooks(b, p, en, h.publish, first)
	if en == nil {
		return next
	}
	return c.validateAndRoute(b, p, en, h)
}

// validateAndRoute routes b.msg, after the validations of h if there are any.
func (c *Conn) validateAndRoute(b *Batch, p *packet.Publish, en *topicEntry, h *hookSet) Next {
	if h.validates {
		return c.screenAndRoute(b, p, en)
	}
	return c.route(b, p, en)
}

// route publishes b.msg, which has passed the access rules and the hooks.
func (c *Conn) route(b *Batch, p *packet.Publish, en *topicEntry) Next {
	if !b.isSmall(en) || b.spent >= roundBudget {
		if where := b.place(en, c); where != publishNow && !b.derivation.offloaded {
			return c.postponeRouting(b, p, where, (*Conn).route)
		}
	}
	if m := &b.msg; p.QoS == 0 {
		if b.derives(en) {
			l := limitOffload
			if !b.mustAwaitRoutes() {
				l = b.derive(m, en, qos2Packet{}, c.number, false)
			}
			if l != "" {
				return c.divert(b, p, l)
			}
		}
		if m.QoS > 0 {
			b.publishUpgraded(m, en)
		} else {
			b.publish(m, en, qos2Packet{})
		}
		return ReadOn
	}
	return c.publishAndAck(b, p, en)
}

// publishUpgraded publishes a QoS 0 message whose QoS a hook has raised. Its publisher cannot be sent a rejection, so
// the message falls back to QoS 0 if it would exceed a limit.
func (b *Batch) publishUpgraded(m *Message, en *topicEntry) {
	if b.exceededLimit(m, en, qos2Packet{}) != "" {
		m.QoS = 0
	}
	if _, revocable := b.publish(m, en, qos2Packet{}); revocable != nil {
		revocable.Unref()
	}
}

// runPublishHooks calls the Publish hooks, starting at index first, and returns the entry for the message's topic,
// which a hook may have changed. It returns nil if the message was rejected, postponed or consumed by a hook; next is
// then the result for the driver.
func (c *Conn) runPublishHooks(b *Batch, p *packet.Publish, en *topicEntry, hooks []func(*Message) (bool, packet.ReasonCode), first int) (_ *topicEntry, next Next) {
	m := &b.msg
	m.Inside = c.l.outbox != nil
	handled, code, n := b.e.callHooksFor(c.qos2Packet(p), hooks[first:], m)
	b.chargePlugins(m)
	switch {
	case code.Failed():
		if code == packet.NotAuthorized && c.aclLookupPending(b) {
			return nil, c.postponePublish(b, p, en.topic, first+n)
		}
		if l := exceededByHook(m); l != "" && p.QoS > 0 {
			return nil, c.rejectAtLimit(b, p, l)
		}
		return nil, c.reject(b, p, code)
	case handled:
		b.stage(message.StateOf(m).Staged)
		b.persistHandledQoS2(c, p)
		c.acknowledge(b, p, code, nil)
		return nil, ReadOn
	case m.Topic != en.topic:
		if !topic.ValidName(m.Topic) {
			return nil, c.reject(b, p, packet.TopicNameInvalid)
		}
		en = b.lookupString(m.Topic)
	}
	b.stage(message.StateOf(m).Staged)
	return en, ReadOn
}

// publishAndAck publishes b.msg, which arrived with QoS 1 or 2, and acknowledges it.
func (c *Conn) publishAndAck(b *Batch, p *packet.Publish, en *topicEntry) Next {
	m := &b.msg
	publisher := c.qos2Packet(p)
	if l := b.exceededLimit(m, en, publisher); l != "" {
		return c.rejectAtLimit(b, p, l)
	}
	if m.Retain {
		if l := b.admitRetained(m); l != "" {
			return c.rejectAtLimit(b, p, l)
		}
	}
	final := c.version != packet.V5 && publisher.isPersisted() // never revoked: a resend would reuse the recorded packet ID
	if b.derives(en) {
		b.derivation.stored = false
		if l := b.derive(m, en, publisher, c.number, true); l != "" {
			return c.divert(b, p, l)
		}
		final = final || b.derivation.stored // derived messages cannot be revoked
	}
	code := packet.Success
	n, revocable := b.publish(m, en, publisher)
	if n == 0 {
		code = packet.NoMatchingSubscribers
	}
	if final {
		c.acknowledge(b, p, code, nil)
	} else {
		c.acknowledge(b, p, code, revocable)
	}
	if revocable != nil {
		revocable.Unref()
	}
	return ReadOn
}

// qos2Packet identifies p if its packet ID must be persisted, which is so if it has QoS 2 and the session is persistent.
func (c *Conn) qos2Packet(p *packet.Publish) qos2Packet {
	if p.QoS == 2 && c.session.isPersistent() {
		return qos2Packet{session: c.session, id: p.PacketID}
	}
	return qos2Packet{}
}

// persistHandledQoS2 persists the packet ID of a QoS 2 message that a hook has consumed.
func (b *Batch) persistHandledQoS2(c *Conn, p *packet.Publish) {
	if publisher := c.qos2Packet(p); publisher.isPersisted() {
		b.fanout.stored = false
		publisher.closePublication(b, &b.fanout)
	}
}

// rejectTopic rejects a message whose topic exceeds the zone's limits. MQTT 3.x has no negative acknowledgement, and a
// positive one would promise delivery. A 3.x client that uses QoS 1 or 2 is therefore disconnected, as for any other
// invalid topic name.
func (c *Conn) rejectTopic(b *Batch, p *packet.Publish) Next {
	if p.QoS == 0 || c.version == packet.V5 {
		return c.reject(b, p, packet.TopicNameInvalid)
	}
	b.counts[PublishError]++
	return c.fail(b, packet.TopicNameInvalid)
}

// exceededLimit returns the limit that prevents the broker from accepting m, if any.
func (b *Batch) exceededLimit(m *Message, en *topicEntry, publisher qos2Packet) limit {
	if b.cannotPersist(m, en, publisher) {
		return limitStore
	}
	if !b.e.isShort() { // saves a call
		return ""
	}
	return b.lacksRoom(m, en)
}

// rejectAtLimit rejects a message for which there is no room. An MQTT 5 client gets QuotaExceeded. Other connections
// are closed, so that the sender keeps the message: MQTT 3.x has no negative acknowledgement, and another node would
// discard a message that was rejected.
func (c *Conn) rejectAtLimit(b *Batch, p *packet.Publish, l limit) Next {
	if c.version == packet.V5 && c.link == nil {
		return c.rejectBecause(b, p, packet.QuotaExceeded, string(l))
	}
	b.counts[PublishError]++
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	c.end(b, ending{reason: ReasonBusy, detail: string(l)})
	return Stop
}

// resolveAlias records or resolves the topic alias of an MQTT 5 PUBLISH. It also rejects subscription identifiers,
// which only a server may send.
func (c *Conn) resolveAlias(b *Batch, p *packet.Publish, z *Zone) packet.ReasonCode {
	if len(p.SubscriptionIDs) > 0 { // [MQTT-3.3.4-6]
		return packet.ProtocolError
	}
	if p.TopicAlias == 0 {
		return packet.Success
	}
	if p.TopicAlias > c.aliasMaxIn { // [MQTT-3.3.2-9] [MQTT-3.2.2-17] [MQTT-3.2.2-18]
		return packet.TopicAliasInvalid
	}
	if len(p.Topic) == 0 {
		name, ok := c.aliasIn[p.TopicAlias]
		if !ok {
			return packet.ProtocolError
		}
		b.alias = append(b.alias[:0], name...)
		p.Topic = b.alias
		return packet.Success
	}
	if z.MaxTopicLen > 0 && len(p.Topic) > z.MaxTopicLen {
		return packet.TopicNameInvalid
	}
	if c.aliasIn == nil {
		c.aliasIn = map[uint16]string{}
	}
	if c.aliasIn[p.TopicAlias] != string(p.Topic) {
		c.aliasIn[p.TopicAlias] = string(p.Topic) // [MQTT-3.3.2-12]
	}
	return packet.Success
}

// acknowledge sends the PUBACK or PUBREC for p [MQTT-3.3.4-1] once the store has committed b.reply.staged. m, if not nil, is
// a QoS 2 message whose publication can be revoked (undone) if the commit fails.
func (c *Conn) acknowledge(b *Batch, p *packet.Publish, code packet.ReasonCode, m *refMessage) {
	w := wait{at: b.reply.staged, id: p.PacketID, m: m}
	if b.reply.awaitsRound {
		w.round = b.e.pager.requestRound()
	}
	switch p.QoS {
	case 0:
		return
	case 1:
		w.kind = packet.TypePuback // [MQTT-4.3.2-4]
		b.counts[PacketsPubackSent]++
	case 2:
		w.kind = packet.TypePubrec // [MQTT-4.3.3-8]
		b.counts[PacketsPubrecSent]++
		if code.Failed() && c.version == packet.V5 { // [MQTT-4.3.3-9]; an MQTT 3.x client still sends PUBREL
			c.session.forgetQoS2(p.PacketID)
		}
	}
	c.answer(b, w, code)
}

// disconnectsOnDenial reports whether the deny action of the client's zone is DenyDisconnect.
func (c *Conn) disconnectsOnDenial(e *Engine) bool {
	return cmp.Or(c.zone.load().ACLDenyAction, e.settings.Load().ACLDenyAction) == DenyDisconnect
}

// reject drops a message that the broker does not accept. An MQTT 5 client gets the code, and an MQTT 3.x client gets a
// normal acknowledgement, because it has no negative one [MQTT-3.3.5-2]. If the message is not authorized and the deny
// action is DenyDisconnect, the client is disconnected instead.
func (c *Conn) reject(b *Batch, p *packet.Publish, code packet.ReasonCode) Next {
	return c.rejectBecause(b, p, code, "")
}

// rejectBecause is reject with an explanation for the event log.
func (c *Conn) rejectBecause(b *Batch, p *packet.Publish, code packet.ReasonCode, why string) Next {
	c.reportRejection(b, code, why)
	if code == packet.NotAuthorized && c.disconnectsOnDenial(b.e) {
		c.end(b, ending{reason: ReasonNotAllowed, code: code})
		return Stop
	}
	switch code {
	case packet.NotAuthorized, packet.TopicNameInvalid, packet.QuotaExceeded, packet.PayloadFormatInvalid,
		// [MQTT-3.4.2-1] [MQTT-3.5.2-1]
		packet.UnspecifiedError, packet.ImplementationSpecificError, packet.PacketIdentifierInUse:
	default:
		code = packet.UnspecifiedError
	}
	c.acknowledge(b, p, code, nil)
	return ReadOn
}

// reportRejection counts b.msg as rejected, and tells the hooks.
func (c *Conn) reportRejection(b *Batch, code packet.ReasonCode, why string) {
	b.counts[PublishError]++
	c.fireEvent(ClientEvent{Kind: PublishRefused, Code: code, Topic: b.msg.Topic, Text: why})
	if b.msg.Topic != "" {
		b.droppedForAll(&b.msg, DropDenied)
	}
}

// publishedQoS0 is the lowest bit of Conn.published.
const publishedQoS0 = 1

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

// rejectPayload drops a message whose payload exceeds the zone's limit. Its publisher stays connected, because it would send the message again.
func (c *Conn) rejectPayload(b *Batch, p *packet.Publish, z *Zone) Next {
	key := "zone." + c.zone.Load().name + ".max_payload_size"
	if suppressed, ok := mayLog(&b.e.failureLogs.payloads, b.now); ok {
		b.e.log.Warn("message rejected: payload too large", "clientid", clipName(c.clientID()), "topic", clipName(b.msg.Topic),
			"size", len(p.Payload), "limit", z.MaxPayloadSize, "key", key, loglimit.Key, suppressed)
	}
	return c.rejectBecause(b, p, packet.ImplementationSpecificError, "the payload exceeds "+key)
}
