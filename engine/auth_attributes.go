package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// Attributes are facts about a client that its zone or its authenticator provides, such as the claims of a token. They are
// immutable. A nil *Attributes is valid and empty.
type Attributes = permission.Attributes

// NewAttributes returns Attributes with a copy of m, or nil if m is empty.
func NewAttributes(m map[string]string) *Attributes { return permission.NewAttributes(m) }

// Attributes are not persisted. Each login computes them again, and a session without a login is never judged by them.
// Only a restored will needs them, and gets those that follow from its client's names.

// initialAttributes returns the attributes that z gives a connecting client, or nil.
func (z *Zone) initialAttributes(hs *handshake) *Attributes {
	if z.attributes == nil {
		return nil
	}
	c := clientattr.Client{ClientID: hs.req.ClientID, Username: hs.req.Username, UserProperty: func(name string) (string, bool) {
		for _, p := range slices.Backward(hs.connect.User) { // the last one applies, as in EMQX
			if p.Name == name {
				return p.Value, true
			}
		}
		return "", false
	}}
	if cert := hs.req.PeerCert; cert != nil {
		c.HasCertificate, c.CommonName, c.Subject = true, cert.CommonName, cert.Subject
	}
	return NewAttributes(z.attributes.Evaluate(&c))
}

// AttributesByName returns the attributes that the zone of c derives from the client ID and the username alone, or nil.
func (e *Engine) AttributesByName(c *ClientInfo) *Attributes {
	z, _ := e.Zone(c.Zone)
	if z.attributes == nil {
		return nil
	}
	return NewAttributes(z.attributes.Evaluate(&clientattr.Client{
		ClientID: tenantname.Trim(c.Tenant, c.ClientID), Username: tenantname.Trim(c.Tenant, c.Username), OnlyNames: true,
	}))
}

// attributesDeny reports whether a restored copy of the will might be allowed although the client's real attributes, or the
// denials for its unverified username, deny it.
func (c *Conn) attributesDeny(b *Batch, hs *handshake, w *will) bool {
	actual := c.login().attributes
	if actual == nil && c.zone.load().attributes == nil && c.login().rules == nil && !c.login().hasUnverifiedUsername(c.l.e) {
		return false
	}
	info := c.describeAdmitted(hs)
	allow, q := b.e.permitted(&info, c.login().rules, &c.acl, w.request(), b.now)
	if q == nil {
		return !allow
	}
	for name, value := range b.e.AttributesByName(&info).Map() { // a server decides, and must not be told other values
		if got, _ := actual.Get(name); got != value {
			return true
		}
	}
	return false
}
