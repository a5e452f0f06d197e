package engine

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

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
