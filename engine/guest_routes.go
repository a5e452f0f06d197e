package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

// A guest publishes nothing, so it needs no routes of its peers other than their share groups, to which it passes the backlog of its own
// members. It accepts all other routes without keeping them, and agrees with every checksum. A peer announces all its groups on each new
// link, before its first checksum, and every change afterward.

// keepsRoute reports whether the engine needs the named route that the peer of c has just sent.
func (c *Conn) keepsRoute(name string, x Subscription) bool {
	if c.l.e.guest == nil {
		return true
	}
	if k := c.link; x.Share != "" && !k.catchUp.HasRoutes.Load() {
		if k.announcedGroups == nil {
			k.announcedGroups = map[string]bool{}
		}
		k.announcedGroups[name] = true
	}
	return x.Share != ""
}

// handleChecksumAtGuest removes the groups that the peer no longer has, if name is its first checksum.
func (c *Conn) handleChecksumAtGuest(b *Batch, name string) {
	s, k := c.session, c.link
	if _, ok := linkproto.ParseRoutesEqual(name); !ok || k.catchUp.HasRoutes.Load() {
		return
	}
	for _, u := range s.listSubs() {
		if !k.announcedGroups[u.name] {
			s.cutSub(b, u.name)
		}
	}
	k.announcedGroups = nil
	k.catchUp.HasRoutes.Store(true)
}
