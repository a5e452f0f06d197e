package engine

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// applyZones gives an authenticated client its tenant and its login, and applies the rules for connecting of both the listener's zone
// and the tenant's zone. Where they differ, the stricter rule therefore applies.
func (c *Conn) applyZones(hs *handshake, d *Decision) packet.ReasonCode {
	r, ofListener := &hs.req, c.zone.load()
	if !c.ofClient() {
		c.setLogin(c.newLogin(hs, d, ofListener, false))
		return packet.Success
	}
	if code := c.joinTenant(hs, d); code != packet.Success {
		return code
	}
	ofTenant := c.zone.load()
	isBound := d.ClientID == "" && (hs.isBoundBy(ofListener) || hs.isBoundBy(ofTenant))
	if isBound {
		if d.IDOnly && d.Username == "" && !hs.certName && r.ClientID != r.Username {
			hs.why = "the tenant's zone uses the username as the client ID, but the login has verified another client ID"
			return packet.NotAuthorized
		}
		r.ClientID = r.Username
		if !packet.ValidString([]byte(r.ClientID)) {
			return packet.ClientIdentifierNotValid
		}
	}
	c.setLogin(c.newLogin(hs, d, ofListener, isBound))
	for _, z := range [...]*Zone{ofListener, ofTenant} {
		if code := c.checkAnonymous(hs, z); code != packet.Success {
			return code
		}
		if code := z.checkConnectLimits(hs, c.tenant.own(r.ClientID)); code != packet.Success {
			return code
		}
	}
	return packet.Success
}

// isBoundBy reports whether z makes the client's username its client ID.
func (hs *handshake) isBoundBy(z *Zone) bool {
	return z.UseUsernameAsID && hs.req.Username != "" && !hs.sharedLogin
}

// checkConnectLimits checks a client's CONNECT, and its ID without a tenant's prefix.
func (z *Zone) checkConnectLimits(hs *handshake, clientID string) packet.ReasonCode {
	switch p := &hs.connect; {
	case !z.clientIDFits(clientID), z.StrictMode && p.Version == packet.V31 && len(clientID) > 23:
		return packet.ClientIdentifierNotValid
	case z.StrictTopics && !isPortable(p.ClientID):
		hs.why = "the client ID has a control character or a noncharacter, and the zone has strict_topics"
		return packet.ClientIdentifierNotValid
	case z.StrictTopics && !isPortable(p.Username):
		hs.why = "the username has a control character or a noncharacter, and the zone has strict_topics"
		return packet.BadUserNameOrPassword
	case p.Version != packet.V5 && !z.keepAliveFits(p.KeepAlive):
		hs.why = "the client has no keep-alive, or a longer one than the zone's max_keepalive"
		return packet.ClientIdentifierNotValid // MQTT 3.x has no better code
	}
	if w := hs.connect.Will; w != nil && z.StrictTopics && checkWillTexts(w).Failed() {
		hs.why = unportableWillText
	}
	return z.checkWill(hs.connect.Will)
}

// bothZones returns the listener's zone and the connection's own, which differ if the client's tenant has a zone.
func (c *Conn) bothZones() (ofListener, own *Zone) {
	own = c.zone.load()
	if c.tenant == nil {
		return own, own
	}
	return c.l.opts.Load().zone.load(), own
}

func (c *Conn) isSubjectToBans() bool {
	ofListener, own := c.bothZones()
	return ofListener.EnableBan || own.EnableBan
}

// mount sets the client's mountpoint from the template of its login, or else the configured one. It returns a failure
// code if the result could expose the topics of other clients.
func (c *Conn) mount(b *Batch, hs *handshake, z *Zone, d *Decision) packet.ReasonCode {
	r := &hs.req
	template, code := c.setMountpoint(hs, z, d)
	if code == packet.Success {
		return code
	}
	if hs.why == unverifiedMountText {
		b.e.ReportUnverifiedUsername(&ClientInfo{ClientID: r.ClientID, Username: r.Username}, template)
	} else if suppressed, ok := mayLog(&b.e.misnamed, b.now); ok {
		b.e.log.Warn("client refused: its mountpoint cannot be filled in", "clientid", clipName(r.ClientID), "username", clipName(r.Username),
			"peer", c.info.Peer, "listener", c.l.name(), "mountpoint", template, "err", hs.why, loglimit.Key, suppressed)
	}
	return code
}

// setMountpoint is mount without its reports.
func (c *Conn) setMountpoint(hs *handshake, z *Zone, d *Decision) (template string, code packet.ReasonCode) {
	template = cmp.Or(d.Mountpoint, c.l.mountpoint(z))
	if template == "" && c.tenant == nil {
		return "", packet.Success
	}
	if c.login().hasUnverifiedUsername(c.l.e) && insertsUsername(template) {
		hs.why = unverifiedMountText
		return template, packet.NotAuthorized
	}
	if c.mountpoint, code, hs.why = fillMountpoint(template, c.tenant, hs.req.ClientID, hs.req.Username, d.Attributes); code == packet.Success {
		c.mounted = levels(c.mountpoint) - 1
	}
	return template, code
}

// fillMountpoint returns the mountpoint of a client of t, which may be nil, or the code and the reason for refusing it.
func fillMountpoint(template string, t *tenant, clientID, username string, attributes *Attributes) (mountpoint string, code packet.ReasonCode, why string) {
	if p := topic.UnknownPlaceholder(template); p != "" {
		return "", packet.ServerUnavailable, "the mountpoint has the unknown placeholder " + p
	}
	o := topic.Owner{ClientID: t.own(clientID), Username: t.own(username)}
	if filled, ok := topic.FillMountpointWith(template, o, attributes.Get); ok {
		if t != nil {
			filled = t.topics + filled
		}
		return filled, packet.Success, ""
	}
	const rule = " in a mountpoint must not be empty, contain /, + or #, or begin with $"
	if _, ok := topic.FillMountpointWith(template, topic.Owner{ClientID: "id", Username: "name"}, attributes.Get); !ok {
		return "", packet.NotAuthorized, "a client attribute" + rule
	}
	if _, ok := topic.FillMountpointWith(template, topic.Owner{ClientID: "id", Username: o.Username}, attributes.Get); !ok {
		return "", packet.BadUserNameOrPassword, "a username" + rule
	}
	return "", packet.ClientIdentifierNotValid, "a client ID" + rule
}

// MountTopic returns the full topic of a message that a client with the given mountpoint publishes to name.
func (e *Engine) MountTopic(mountpoint, name string) string {
	at := mountOffset(e, mountpoint, name)
	return name[:at] + mountpoint + name[at:]
}

// mountOffset returns where the mountpoint goes in the topic of a client's message. It follows $delayed/seconds/ while that
// prefix has a meaning. It also follows $local/, so that the client's wildcards do not match the topic. A tenant's wildcards
// match no topic that begins with $ anyway, so everything that a tenant stores has the tenant's prefix.
func mountOffset[S string | []byte](e *Engine, mountpoint string, name S) int {
	if len(name) == 0 || name[0] != '$' {
		return 0
	}
	at := 0
	if e.delayed.options.Load() != nil {
		at = topic.DelayLen(name)
	}
	if _, local := topic.CutLocal(name[at:]); local && !strings.HasPrefix(mountpoint, topic.TenantPrefix) {
		at += len(topic.LocalPrefix)
	}
	if at == len(name) {
		return 0
	}
	return at
}

// mayReceive reports whether a message on the topic may be sent to c, whatever has put it into the session. The caller can
// skip it if c has no mountpoint and the topic does not begin with $.
func (c *Conn) mayReceive(name string) bool {
	if len(name) <= len(c.mountpoint) || name[:len(c.mountpoint)] != c.mountpoint {
		return false
	}
	return c.tenant != nil || !c.l.e.tenants.reserves(name) || !c.ofClient() || c.login().superuser || !c.zone.load().EnableACL
}

// isMounted reports whether a filter, which may have the prefix $local/, is within the mountpoint.
func isMounted(mountpoint, filter string) bool {
	filter, _ = topic.CutLocal(filter)
	return strings.HasPrefix(filter, mountpoint)
}

// mounting is the mountpoint of a session. It is immutable.
type mounting struct {
	prefix  string
	guessed bool // it was inferred from the settings, because the store and other nodes do not record it
}

var unmounted = &mounting{}

// noteMountpoint records that s belongs to the mountpoint of c.
func (s *Session) noteMountpoint(c *Conn) {
	switch {
	case c.mountpoint == "":
		s.mounting.Store(unmounted)
	case c.tenant != nil && c.mountpoint == c.tenant.topics:
		s.mounting.Store(&c.tenant.mounting)
	default:
		s.mounting.Store(&mounting{prefix: c.mountpoint})
	}
}

// knownMountpoint returns the mountpoint of the session's last connection, if that was to this process.
func (s *Session) knownMountpoint() (mountpoint string, known bool) {
	if m := s.mounting.Load(); m != nil && !m.guessed {
		return m.prefix, true
	}
	return "", false
}

// mountpoint returns the mountpoint that s belongs to, or "". For a session that was restored or has moved here, it is the
// longest mountpoint that a listener would give the client and that contains the session's first filter. Without such a
// listener it is that of the zone and the tenant. A mountpoint from a login or an attribute is unknown until the client returns. The caller
// holds either Session.mu or sessions.mu.
func (s *Session) mountpoint() string {
	if m := s.mounting.Load(); m != nil {
		return m.prefix
	}
	if !s.kind.has(isClient) {
		return ""
	}
	t := s.e.tenants.of(s.clientID)
	best, code, _ := fillMountpoint(s.policy().Mountpoint, t, s.clientID, s.username, nil)
	if code != packet.Success && t != nil {
		best = t.topics
	}
	templates := s.e.mountpoints.ofListeners.Load()
	if templates == nil || !s.subMu.TryLock() { // waiting for subMu would break the order of locks
		return best
	}
	first := s.subs.page(0, 1)
	s.subMu.Unlock()
	if len(first) == 0 {
		return best
	}
	found := ""
	for _, template := range *templates {
		if m, _, _ := fillMountpoint(template, t, s.clientID, s.username, nil); len(m) > len(found) && strings.HasPrefix(first[0].bare(), m) {
			found = m
		}
	}
	best = cmp.Or(found, best)
	s.mounting.CompareAndSwap(nil, &mounting{prefix: best, guessed: true})
	return best
}

// strayingSession returns the session of the connecting client if its mountpoint is unknown, and it has a subscription outside
// the client's mountpoint. sessionTable.open compares known mountpoints itself.
func (c *Conn) strayingSession(hs *handshake) *Session {
	if c.mountpoint == "" || hs.connect.CleanStart {
		return nil
	}
	s := c.l.e.sessionOf(hs.req.ClientID)
	if s == nil {
		return nil
	}
	if _, known := s.knownMountpoint(); known {
		return nil
	}
	if slices.ContainsFunc(s.listSubs(), func(u *sub) bool { return !strings.HasPrefix(u.bare(), c.mountpoint) }) {
		return s
	}
	return nil
}

// mountpoints is what the engine derives from the mountpoints in its settings.
type mountpoints struct {
	ofListeners atomic.Pointer[[]string] // nil if no listener has one
	reviewed    uint32                   // the value of Engine.limitsVersion at the last review; only Advance uses it
	warned      map[string]string        // the mountpoints at that review, by zone or listener; likewise
}

// reviewMountpoints reports the mountpoints that do not separate clients, after a zone or a listener has changed.
func (e *Engine) reviewMountpoints() {
	m, version := &e.mountpoints, e.limitsVersion.Load()
	if version == m.reviewed {
		return
	}
	all := map[string]string{}
	var ofListeners, invalid []string
	for _, l := range e.Listeners() {
		if l.Mountpoint != "" {
			all["listener "+l.Protocol+":"+l.Name] = l.Mountpoint
			ofListeners = append(ofListeners, l.Mountpoint)
		}
	}
	for name, z := range e.zones.all() {
		if z.Mountpoint != "" {
			all["zone "+name] = z.Mountpoint
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(all)) {
		template := all[owner]
		if p := topic.UnknownPlaceholder(template); p != "" {
			invalid = append(invalid, fmt.Sprintf("the mountpoint of the %s has the unknown placeholder %s", owner, p))
		} else if !strings.HasSuffix(template, "/") && m.warned[owner] != template {
			e.log.Warn("mountpoint does not end in a slash, so its clients can reach longer mountpoints that begin with it",
				"of", owner, "mountpoint", template)
		}
	}
	m.reviewed, m.warned = version, all
	if len(ofListeners) > 0 {
		m.ofListeners.Store(&ofListeners)
	} else {
		m.ofListeners.Store(nil)
	}
	if len(invalid) > 0 {
		e.alarms.Update(alarm.MountpointInvalid.New(strings.Join(invalid, "; ") + "; use ${username}, ${clientid} or ${client_attrs.NAME}"))
	} else {
		e.alarms.Clear(alarm.MountpointInvalid.ID())
	}
}
