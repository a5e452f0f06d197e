package bridge

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file sends PUBREL for every packet identifier of a session whose open handshakes the outbox does not know. Otherwise the remote
// broker would treat a new message that reuses an unreleased identifier as a duplicate, and drop it [MQTT-4.3.3-10].

const (
	releaseBatch = 2048 // PUBREL packets sent before waiting for the remote broker; they fill maxDuplexOutput
	releaseSaved = 8192 // identifiers after which the progress is persisted
	// maxReleaseFailures is how many connections in a row must end without an answer before the remote broker counts as rejecting
	// the release. The network can end a connection too.
	maxReleaseFailures = 3
)

// releaseState tracks the release on one connection.
type releaseState struct {
	batchEnd   uint16    // the last identifier that has been sent; 0 if no answer is awaited
	releasedAt time.Time // of the last PUBCOMP, or when the batch was sent
	hasFreed   bool      // a PUBCOMP has arrived
}

// isReleasing reports whether the outgoing messages have to wait for the release.
func (r *relay) isReleasing() bool {
	return r.record.Unreleased > 0 && r.limits.qos == 2 && (len(r.waiting) > 0 || len(r.plan.Load().Forwards) > 0 || r.unleased)
}

// lastReleased returns the identifier up to which the remote broker has answered.
func (r *relay) lastReleased() uint16 { return math.MaxUint16 - r.record.Unreleased }

// sendReleases sends the next batch when it is due. Subscriptions go first, so that a disconnect has only one possible cause.
func (r *relay) sendReleases() {
	if r.batchEnd != 0 || r.requested != nil {
		return
	}
	if !r.hasFreed {
		r.log.Warn("bridge is releasing old packet identifiers", "remaining", r.record.Unreleased, "consequence", "outgoing messages wait")
	}
	r.batchEnd, r.releasedAt = r.lastReleased()+min(releaseBatch, r.record.Unreleased), r.now
	for id := r.lastReleased(); id < r.batchEnd; id++ {
		r.toRemote = packet.AppendAck(r.toRemote, r.remote.Version(), packet.TypePubrel, id+1, packet.Success)
	}
}

// answersRelease reports whether a PUBCOMP belongs to the release.
func (r *relay) answersRelease(id uint16) bool {
	_, isOrdinary := r.releasing[id]
	return id <= r.batchEnd && !isOrdinary
}

// noteReleased handles such a PUBCOMP. Unlike a PINGRESP, it proves that the remote broker has stored the change.
func (r *relay) noteReleased(ctx context.Context, id uint16) error {
	r.record.Unreleased = min(r.record.Unreleased, math.MaxUint16-id)
	r.releasedAt, r.hasFreed, r.releaseFailures = r.now, true, 0
	if id < r.batchEnd {
		return nil
	}
	r.batchEnd = 0
	if r.record.Unreleased == 0 { // a second release, after new messages, would let them arrive twice
		r.log.Warn("bridge has released old packet identifiers")
		return r.saveRecord(ctx)
	}
	if r.record.Unreleased%releaseSaved < releaseBatch {
		r.saveProgress(ctx)
	}
	return nil
}

// watchRelease gives the release up if the remote broker has read it and does not answer.
func (r *relay) watchRelease(ctx context.Context) error {
	if r.batchEnd == 0 || !r.isSilentAfter(r.releasedAt, r.settings.ackTimeout) {
		return nil
	}
	return r.abandonRelease(ctx, errors.New("the remote broker ignores PUBREL for unknown identifiers"))
}

// interruptRelease follows the end of a connection.
func (r *relay) interruptRelease(ctx context.Context, why error) error {
	switch {
	case r.record.Unreleased == 0:
	case r.hasFreed:
		r.delivered = true // the remote broker works, so the backoff is reset
		r.saveProgress(context.WithoutCancel(ctx))
	case r.batchEnd != 0 && ctx.Err() == nil:
		if r.releaseFailures++; r.releaseFailures >= maxReleaseFailures {
			return r.abandonRelease(ctx, why)
		}
	}
	return nil
}

func (r *relay) abandonRelease(ctx context.Context, why error) error {
	r.record.Unreleased, r.batchEnd, r.releaseFailures = 0, 0, 0
	r.log.Warn("bridge continues without releasing old packet identifiers", "err", why,
		"consequence", "the remote broker may take some new QoS 2 messages for duplicates, and drop them")
	return r.saveRecord(ctx)
}
