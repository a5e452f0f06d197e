package engine

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// tenantSource says what has assigned a client to its tenant, which determines the names that its authenticator has seen.
type tenantSource byte

const (
	byUsername tenantSource = iota // the username had the prefix, and the client ID did not
	byListener                     // both names had the prefix
	byLogin                        // Decision.Tenant; neither name had the prefix
)

// addListenerTenant gives the names of a client the prefix of its listener's tenant, before bans and authenticators see them. It
// returns false if that tenant does not accept clients.
func (c *Conn) addListenerTenant(hs *handshake) bool {
	r := &hs.req
	if r.Tenant = c.l.options().Tenant; r.Tenant == "" {
		hs.namesOpen = c.l.e.tenants.exist()
		return true
	}
	if _, hs.why = c.l.e.tenants.open(r.Tenant); hs.why != "" {
		return false
	}
	if r.ClientID = tenantname.Add(r.Tenant, r.ClientID); r.Username != "" {
		r.Username = tenantname.Add(r.Tenant, r.Username)
	}
	return true
}

// open returns the named tenant, or why it does not accept clients.
func (x *tenantTable) open(name string) (t *tenant, why string) {
	switch t = x.all()[name]; {
	case t == nil:
		return nil, fmt.Sprintf("the tenant %.40q does not exist", name)
	case t.isClosed():
		return nil, fmt.Sprintf("the tenant %q is being deleted", name)
	}
	return t, ""
}

// assignTenant finds the tenant of an authenticated client, which may be none, and changes the names in r to their stored form. The
// client ID in r has no prefix yet. certName says that the username comes from a verified certificate. If there is any doubt,
// assignTenant returns why the client must be refused.
//
// The listener, the login and the prefix of the username can each name a tenant, and all that do must agree.
func (e *Engine) assignTenant(r *ConnectRequest, d *Decision, z *Zone, certName bool) (t *tenant, source tenantSource, why string) {
	name, named := cmp.Or(r.Tenant, d.Tenant), e.tenants.resembled(r.Username)
	isUsernameUnverified := d.IDOnly || !certName && (d.Result != Allow || d.AnyUsername)
	switch {
	case d.Tenant != "" && d.Tenant != name:
		return nil, 0, fmt.Sprintf("the listener has the tenant %q, but the login names %.40q", name, d.Tenant)
	case named != nil && !strings.HasPrefix(r.Username, named.prefix):
		return nil, 0, fmt.Sprintf("the username begins with another spelling of %q", named.prefix)
	case named != nil && name != "" && name != named.name:
		return nil, 0, fmt.Sprintf("the username has the prefix %q, but the client belongs to the tenant %.40q", named.prefix, name)
	case r.Tenant != "":
		source = byListener
	case d.Tenant != "":
		source = byLogin
	case named == nil:
		// Such a client ID could name a session of that tenant.
		if other := e.tenants.resembled(r.ClientID); other != nil {
			return nil, 0, fmt.Sprintf("the client has no tenant, but its client ID begins with %q", other.prefix)
		}
		if e.settings.Load().TenantRequired && z.EnableACL && !d.Superuser {
			return nil, 0, "the client has no tenant, and tenants.required is on"
		}
		return nil, 0, ""
	case isUsernameUnverified: // only the prefix names the tenant, and any client could send it
		return nil, 0, fmt.Sprintf("the username has the prefix %q, but the login has not verified the username", named.prefix)
	default:
		name = named.name
	}
	if t, why = e.tenants.open(name); t == nil {
		return nil, 0, why
	}
	idHasPrefix := named != nil && z.UseUsernameAsID && r.ClientID == r.Username // it is a copy of the prefixed username
	if !idHasPrefix {
		r.ClientID = t.prefix + r.ClientID
	}
	if named == nil && r.Username != "" {
		r.Username = t.prefix + r.Username
	}
	if max(len(r.ClientID), len(r.Username)) > packet.MaxString {
		return nil, 0, "the client ID or the username is too long for the tenant's prefix"
	}
	return t, source, ""
}

// zoneOf returns the zone of the clients of t, which may be nil, on a listener with the given zone. A zone that this engine lacks
// refuses them, because the listener's zone may allow more.
func (e *Engine) zoneOf(t *tenant, ofListener *zoneRef) (z *zoneRef, why string) {
	if t == nil {
		return ofListener, ""
	}
	name := t.definition.Load().Zone
	if name == "" {
		return ofListener, ""
	}
	if z = e.zones.get(name); z == nil {
		return nil, fmt.Sprintf("the zone %q of the tenant %q does not exist on this node", name, t.name)
	}
	return z, ""
}

// joinTenant gives an authenticated client its tenant, if it has one, and that tenant's zone.
func (c *Conn) joinTenant(hs *handshake, d *Decision) packet.ReasonCode {
	e, r := c.l.e, &hs.req
	t, source, why := e.assignTenant(r, d, c.zone.load(), hs.certName)
	if hs.why = why; why != "" {
		return packet.NotAuthorized
	}
	if t == nil {
		return packet.Success
	}
	zone, why := e.zoneOf(t, c.zone.Load())
	if hs.why = why; why != "" {
		return packet.ServerUnavailable
	}
	c.mu.Lock()
	c.tenant, c.tenantSource = t, source
	c.mu.Unlock()
	c.zone.Store(zone)
	r.Zone = zone.name
	return packet.Success
}

// restoreLoginNames changes the stored names in the request of a re-authentication to those that the first login has seen.
func (c *Conn) restoreLoginNames(r *ConnectRequest) {
	switch t := c.tenant; {
	case t == nil:
	case c.tenantSource == byListener:
		r.Tenant = t.name
	case c.tenantSource == byLogin:
		r.ClientID, r.Username = t.own(r.ClientID), t.own(r.Username)
	default:
		r.ClientID = t.own(r.ClientID)
	}
}

// keepsTenant reports whether a re-authentication confirms the client's tenant.
func (c *Conn) keepsTenant(d *Decision) bool {
	if d.Tenant != "" || c.tenant != nil && c.tenantSource == byLogin {
		return d.Tenant == c.tenant.nameOrEmpty()
	}
	named := c.l.e.tenants.resembled(d.Username)
	return d.Username == "" || named == c.tenant || named == nil && c.tenantSource == byListener
}

// The response topic of a tenant's message gets the publisher's mountpoint, as its topic does. A program outside the tenant can
// therefore answer on it, and that answer cannot reach another tenant.

// mountResponseTopic returns the properties of a message that c publishes. If the response topic is too long for the mountpoint, it
// is removed and ok is false.
func (c *Conn) mountResponseTopic(p packet.Properties) (_ packet.Properties, ok bool) {
	if c.tenant == nil {
		return p, true
	}
	name := p.ResponseTopic()
	if name == nil || c.isInMountpoint(name) {
		return p, true
	}
	if len(c.mountpoint)+len(name) > packet.MaxString {
		return p.WithResponseTopic(""), false
	}
	return p.WithResponseTopic(c.mountpoint + string(name)), true
}

// unmountResponseTopic returns the properties of a message as the client c of a tenant gets them.
func (c *Conn) unmountResponseTopic(p packet.Properties) packet.Properties {
	if name := p.ResponseTopic(); c.isInMountpoint(name) {
		return p.WithResponseTopic(string(name[len(c.mountpoint):]))
	}
	return p
}

func (c *Conn) isInMountpoint(name []byte) bool {
	return len(name) > len(c.mountpoint) && string(name[:len(c.mountpoint)]) == c.mountpoint
}

// repeatedMountpoint returns the length of a tenant's mountpoint if a topic begins with it twice, and otherwise 0. Such a topic comes
// from a program that adds the prefix to a response topic itself.
func (x *tenantTable) repeatedMountpoint(name string) int {
	t := x.ofTopic(name)
	if t == nil || !strings.HasPrefix(name, topic.TenantPrefix) || len(name) < len(t.topics) {
		return 0
	}
	i := strings.Index(name[len(t.topics):], t.topics)
	if n := len(t.topics) + i; i >= 0 && len(name) > 2*n && name[:n] == name[n:2*n] {
		return n
	}
	return 0
}
