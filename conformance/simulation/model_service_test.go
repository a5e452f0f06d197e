package simulation

import (
	"cmp"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The service bounds. The cluster is calm, and owes full service, except from the start of a disturbance until its bound.
const (
	answerTime    = 3 * time.Second         // a calm cluster answers a request
	deliveryTime  = 4 * time.Second         // a calm cluster delivers all that it owes to a connected client
	spreadTime    = time.Second             // a change is on every node and disk of a calm cluster
	commitTime    = 1500 * time.Millisecond // a node that has a quorum commits a change, despite lags
	electionTime  = 5 * time.Second         // the metadata has a new leader
	timerSlack    = 2 * time.Second         // an expiry or a delay is this exact
	recheckTime   = 7 * time.Second         // a user's new access rules apply to existing subscriptions
	orderKeptTime = 30 * time.Second        // clients wait for an adoption
)

var serviceBounds = map[cause]struct {
	endured  time.Duration // a single fault of up to this length disconnects nobody, and leaves all nodes ready
	failover time.Duration // service returns this long after a single fault has begun, even if it lasts
	recovery time.Duration // service returns this long after the disturbance has ended
}{
	planned:        {0, never, 5 * time.Second},
	lagging:        {0, never, 3 * time.Second},
	crashed:        {0, 12 * time.Second, 15 * time.Second},
	silent:         {0, readTimeout + spreadTime, 15 * time.Second}, // its clients notice it last
	partition:      {4 * time.Second, never, 15 * time.Second},
	brokenLink:     {4 * time.Second, 20 * time.Second, 15 * time.Second},
	slowNetwork:    {0, never, 15 * time.Second},
	slowOrFullDisk: {0, never, 15 * time.Second},
	stalledDisks:   {30 * time.Second, never, 15 * time.Second},
	outage:         {0, never, 25 * time.Second},
}

// A timeline has the periods in which the cluster is not calm, ordered by their start.
type timeline []disturbance

func newTimeline(h *history) (t timeline) {
	add := func(c cause, node string, s span) {
		t = append(t, disturbance{span{s.from, s.to + serviceBounds[c].recovery}, c, node})
	}
	for i, d := range h.disturbances {
		if d.cause&(wrongClock|lagging) != 0 { // they take no node away
			add(d.cause, d.node, d.span)
			continue
		}
		if d.cause == aside { // its broken link covers its departure, and its return is like a restart
			add(planned, d.node, span{d.to - answerTime, d.to})
			continue
		}
		alone := !h.unreplicated
		for j, other := range h.disturbances {
			isEffect := other.cause == aside && j > i
			if i == j || isEffect || other.cause&(wrongClock|lagging) != 0 {
				continue
			}
			alone = alone && !d.overlaps(span{other.from, other.to + serviceBounds[other.cause].recovery})
			if j < i && d.from < other.to && d.node != other.node {
				add(outage, "", span{d.from, min(d.to, other.to)})
			}
		}
		bounds := serviceBounds[d.cause]
		if alone && bounds.endured > 0 && d.to-d.from <= bounds.endured {
			add(harmless, "", span{d.from, d.to + bounds.recovery})
		}
		failsOver := alone && bounds.failover < never
		if h.unreplicated || (d.cause&isolating != 0 && d.to-d.from > orderKeptTime && !failsOver) {
			add(outage, "", d.span)
		}
		if served := d.from + bounds.failover; alone && served < d.to {
			t = append(t, disturbance{span{d.from, served}, d.cause, d.node})
			add(d.cause, d.node, span{d.to, d.to})
		} else {
			add(d.cause, d.node, d.span)
		}
	}
	slices.SortFunc(t, func(a, b disturbance) int { return cmp.Compare(a.from, b.from) })
	return t
}

// has reports whether one of the causes has an effect between two moments.
func (t timeline) has(c cause, from, to moment) bool {
	return slices.ContainsFunc(t, func(d disturbance) bool { return d.cause&c != 0 && d.overlaps(span{from, to}) })
}

// afterFree returns the end of the first period of the given length, after from, in which none of the causes has an effect.
func (t timeline) afterFree(c cause, from moment, length time.Duration) moment {
	for _, d := range t {
		if d.cause&c != 0 && d.overlaps(span{from, from + length}) {
			from = d.to
		}
	}
	return from + length
}

func (t timeline) afterCalm(from moment, length time.Duration) moment {
	return t.afterFree(anyCause, from, length)
}

// lastFaultless returns the last moment, up to at, at which no fault had an effect.
func (t timeline) lastFaultless(at moment) moment {
	for _, d := range slices.Backward(t) {
		if d.cause&anyFault != 0 && d.overlaps(span{at, at}) {
			return t.lastFaultless(d.from - 1)
		}
	}
	return at
}

// checkConnectionsServed allows planned work to refuse any client, but to disconnect only those of its own node.
func (j *model) checkConnectionsServed() {
	for k := range j.allConnections {
		life := span{k.opened.from, k.left}
		isPlanned := func(d disturbance) bool {
			return d.cause != lagging && d.node == k.node && d.overlaps(span{k.left, k.left})
		}
		switch {
		case min(k.opened.to, k.left) > j.afterCalm(k.opened.from, answerTime) && !j.isAside(k.node, k.opened.from):
			j.failConnection(k, "has waited too long for its CONNACK")
		case k.ending != lost, j.mayDisconnect(k), j.mayBeDenied(k.ClientID, "", life), j.mayBeRemoved(k.ClientID, life, false):
		case k.session == nil && !j.has(anyCause, life.from, life.to):
			j.failConnection(k, "was refused")
		case k.session != nil && !slices.ContainsFunc(j.timeline, isPlanned):
			j.failConnection(k, "was closed")
		}
	}
}

// mayDisconnect reports whether a fault explains the end of k.
func (j *model) mayDisconnect(k *connection) bool {
	if k.session != nil && j.isHarmless(k.left) {
		return j.mayBeUnclaimed(k) // its node "closes them when the quorum returns"
	}
	return j.has(anyFault, k.left, k.left) || j.isAside(k.node, k.left)
}

// isAside reports whether a node has stepped aside at a moment. It then owes no service.
func (j *model) isAside(node string, at moment) bool {
	return slices.ContainsFunc(j.disturbances, func(d *disturbance) bool { return d.cause == aside && d.node == node && d.overlaps(span{at, at}) })
}

// isHarmless reports whether a short fault, and nothing else, has an effect at a moment.
func (j *model) isHarmless(at moment) bool {
	causes := 0
	for _, d := range j.timeline {
		if d.cause&anyCause != 0 && d.overlaps(span{at, at}) {
			causes++
		}
	}
	return causes == 1 && j.has(harmless, at, at)
}

func (j *model) checkRequestsServed() {
	for _, r := range j.requests {
		client := r.conn.ClientID
		if min(r.to, r.conn.left) > j.afterCalm(r.from, answerTime) {
			j.fail(client, r.from, nil, "%v for %q has waited from %v", r.kind, r.topic, r.span)
		}
		if r.code >= packet.UnspecifiedError && !j.has(anyFault, r.from, r.to) && !j.mayBeDenied(client, r.topic, r.span) && r.conn.left > r.to {
			j.fail(client, r.from, nil, "%v for %q was refused at %s: %v", r.kind, r.topic, formatMoment(r.to), r.code)
		}
	}
}

func (j *model) checkNodesReady() {
	for _, d := range j.disturbances {
		if d.cause == aside && !j.has(badNetwork, d.from, d.from) {
			j.fail(d.node, d.from, nil, "has stepped aside at %s without a fault of the network", formatMoment(d.from))
		}
	}
	for node, checks := range j.unready {
		for _, at := range checks {
			isAffected := func(d *disturbance) bool { return d.node == node && d.overlaps(span{at, at}) }
			excused := j.has(anyCause, at, at) || slices.ContainsFunc(j.disturbances, isAffected)
			if !excused || j.isHarmless(at) {
				j.fail(node, at, nil, "not ready at %s", formatMoment(at))
			}
		}
	}
}
