package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/tokenbucket"
)

// connLimits are the rate limits of one connection. Their buckets are used by Feed only.
type connLimits struct {
	bytes, messages, publish RateLimit
	kb, km, kp               tokenbucket.Bucket
	until                    atomic.Int64 // nothing is read before, ns since the epoch; 0: no hold
}

// newLimits gives the limits of a connection, nil if there are none.
func newLimits(o *ListenerOptions, z *Zone, now int64) *connLimits {
	if !o.ByteLimit.Limited() && !o.MessageLimit.Limited() && !z.PublishLimit.Limited() {
		return nil
	}
	return &connLimits{bytes: o.ByteLimit, messages: o.MessageLimit, publish: z.PublishLimit}
}

// spend counts what was read and reports whether the connection has to be held until until.
func (l *connLimits) spend(now int64, bytes, messages int) (hold bool) {
	debt := max(l.kb.Spend(now, l.bytes, float64(bytes)), l.km.Spend(now, l.messages, float64(messages)), l.kp.Spend(now, l.publish, float64(messages)))
	if debt <= 0 {
		return false
	}
	l.until.Store(now + debt)
	return true
}
