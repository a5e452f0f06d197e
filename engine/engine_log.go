package engine

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// logInterval is the minimum time between two log lines of a kind that clients can trigger.
const logInterval = 10 * time.Second

// mayLog applies logInterval on the engine's clock.
func mayLog(l *loglimit.Limiter, now int64) (suppressed int64, ok bool) {
	return l.AllowAt(time.Unix(0, now), logInterval)
}

// Failed logins are limited by address, so that a tool such as fail2ban sees enough lines about each address, and one
// client cannot hide the others.
const (
	loginLogInterval   = time.Minute
	loginLogPerAddress = 10
	loginLogTotal      = 600
	maxLoggedName      = 128 // bytes of a name that an unauthenticated client has chosen
)

// failureLogs limits the log lines about common failures of clients.
type failureLogs struct {
	logins                       loglimit.Keyed[netip.Addr]
	oversized, payloads, expired loglimit.Limiter
}

func clipName(name string) string {
	if len(name) > maxLoggedName {
		return strings.ToValidUTF8(name[:maxLoggedName], "") + "..."
	}
	return name
}

// logFailedLogin logs a login that was denied. The fail2ban filter of the security guide depends on the message and on
// the first two attributes, which precede all text that the client has chosen.
func (c *Conn) logFailedLogin(b *Batch, hs *handshake, code packet.ReasonCode) {
	suppressed, ok := b.e.failureLogs.logins.AllowAt(c.info.Peer.Addr(), time.Unix(0, b.now), loginLogPerAddress, loginLogTotal, loginLogInterval)
	if !ok {
		return
	}
	o := c.l.options()
	b.e.log.Warn("login failed", "peer", c.info.Peer, "listener", o.Protocol+":"+o.Name, "clientid", clipName(hs.req.ClientID),
		"username", clipName(hs.req.Username), "err", cmp.Or(hs.why, code.String()), loglimit.Key, suppressed)
}

// rejectOversized closes a connection whose next packet exceeds the zone's size limit, and says which setting applies.
func (c *Conn) rejectOversized(b *Batch, kind packet.Type, size, limit int) {
	key := "zone." + c.zone.Load().name + ".max_packet_size"
	if suppressed, ok := mayLog(&b.e.failureLogs.oversized, b.now); ok {
		b.e.log.Warn("client disconnected: packet too large", "clientid", clipName(c.clientID()), "peer", c.info.Peer,
			"packet", kind.String(), "size", size, "limit", limit, "key", key, loglimit.Key, suppressed)
	}
	c.end(b, ending{
		reason: ReasonTooLarge, code: packet.PacketTooLarge,
		detail: fmt.Sprintf("%s of %d bytes, but %s is %d", kind, size, key, limit),
	})
}

// logExpiry warns if a session has expired with acknowledged messages. seconds is its expiry interval.
func (e *Engine) logExpiry(b *Batch, s *Session, seconds uint32, discarded int) {
	if discarded == 0 || !s.kind.has(isClient) {
		return
	}
	if suppressed, ok := mayLog(&e.failureLogs.expired, b.now); ok {
		e.log.Warn("session expired: discarding its queued messages", "clientid", s.clientID, "messages", discarded,
			"expiry", time.Duration(seconds)*time.Second, loglimit.Key, suppressed)
	}
}
