package engine

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
func (e *Engine) assignTenant(r *ConnectRequest, d *Decision, z *Zone, certName bool) (t *tenant, source tenantSource, why string) {
	name, named := cmp.Or(r.Tenant, d.Tenant), e.tenants.resembled(r.Username)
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
		if other := e.tenants.resembled(r.ClientID); other != nil {
			return nil, 0, fmt.Sprintf("the client has no tenant, but its client ID begins with %q", other.prefix)
		}
		if e.settings.Load().TenantRequired && z.EnableACL {
			return nil, 0, "the client has no tenant, and tenants.required is on"
		}
		return nil, 0, ""
	case d.IDOnly || !certName && (d.Result != Allow || d.AnyUsername):
		return nil, 0, fmt.Sprintf("the username has the prefix %q, but the login has not verified the username", named.prefix)
	default:
		name = named.name
	}
	if t, why = e.tenants.open(name); t == nil {
		return nil, 0, why
	}
	if named == nil || !z.UseUsernameAsID || r.ClientID != r.Username {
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
	if z = e.zoneRef(name); z == nil {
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

// ExplainAdmission completes [Engine.ExplainLogin] for a client that d has allowed. It sets the client's stored names, tenant, zone
// and mountpoint as a login on a listener without such settings would. The error says why the client would be refused, and step
// is then "tenants", "mountpoint", "limits" or "bans".
func (e *Engine) ExplainAdmission(c *ClientInfo, d Decision) (step string, err error) {
	r := ConnectRequest{ClientID: cmp.Or(d.ClientID, c.ClientID), Username: cmp.Or(d.Username, c.Username)}
	zone := e.storedZone(c.Zone)
	ofListener := zone.load()
	binds := ofListener.UseUsernameAsID
	t, _, why := e.assignTenant(&r, &d, zone.load(), false)
	if why == "" {
		zone, why = e.zoneOf(t, zone)
	}
	if why != "" {
		return "tenants", errors.New(why)
	}
	if (binds || zone.load().UseUsernameAsID) && r.Username != "" && d.ClientID == "" {
		r.ClientID = r.Username
	}
	template, verified := cmp.Or(d.Mountpoint, zone.load().Mountpoint), d.VerifiedNames(r.ClientID, r.Username, false)
	c.UnverifiedUsername = e.distrustsUsername(r.Username, verified, t, zone.load())
	if c.UnverifiedUsername && insertsUsername(template) {
		return "mountpoint", errors.New(unverifiedMountText)
	}
	if c.Mountpoint, _, why = fillMountpoint(template, t, r.ClientID, r.Username, d.Attributes); why != "" {
		return "mountpoint", errors.New(why)
	}
	if id := t.own(r.ClientID); !ofListener.clientIDFits(id) || !zone.load().clientIDFits(id) {
		return "limits", errors.New("the client ID is longer than max_clientid_len")
	}
	isBannedAsSent := t == nil && e.Banned(c.ClientID, c.Username, c.Peer.Addr())
	c.ClientID, c.Username, c.HasUsername = r.ClientID, r.Username, c.HasUsername || d.Username != ""
	c.Tenant, c.Zone = t.nameOrEmpty(), zone.name
	c.FoldUsername, c.FoldClientID = d.Folds()
	isBanned := isBannedAsSent || e.Banned(c.ClientID, c.Username, c.Peer.Addr()) || e.bannedFolded(c.ClientID, c.Username, c.FoldClientID, c.FoldUsername)
	if isBanned && (ofListener.EnableBan || zone.load().EnableBan) {
		return "bans", errors.New("the client ID, the username or the address is banned; see lacewing ctl banned list")
	}
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	if s, _ := e.sessions.tree.Get(c.ClientID); t != nil && !t.admitsConnection(&e.sessions, s, s != nil) {
		return "tenants", errors.New("the tenant " + t.name + " has reached max_connections, so only a client that is already connected can connect again")
	}
	return "", nil
}
