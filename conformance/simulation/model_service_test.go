package simulation

import (
	"cmp"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The service bounds. The cluster is calm, and owes full service, except from the start of a disturbance until its bound.
const (
	answerTime    = 3 * time.Second  // a calm cluster answers a request
	deliveryTime  = 4 * time.Second  // a calm cluster delivers all that it owes to a connected client
	spreadTime    = time.Second      // a change is on every node and disk of a calm cluster
	timerSlack    = 2 * time.Second  // an expiry or a delay is this exact
	recheckTime   = 7 * time.Second  // a user's new access rules apply to existing subscriptions
	orderKeptTime = 30 * time.Second // clients wait for an adoption
)

var serviceBounds = map[cause]struct {
	failover time.Duration // service returns this long after a single fault has begun, even if it lasts
	recovery time.Duration // service returns this long after the disturbance has ended
}{
	planned:    {never, 5 * time.Second},
	crashed:    {15 * time.Second, 15 * time.Second},
	silent:     {25 * time.Second, 15 * time.Second},
	badNetwork: {never, 15 * time.Second},
	badDisk:    {never, 15 * time.Second},
	outage:     {never, 25 * time.Second},
}

// A timeline has the periods in which the cluster is not calm, ordered by their start.
type timeline []disturbance

func newTimeline(h *history) (t timeline) {
	add := func(c cause, node string, s span) {
		t = append(t, disturbance{span{s.from, s.to + serviceBounds[c].recovery}, c, node})
	}
	for i, d := range h.disturbances {
		alone := !h.unreplicated
		for j, other := range h.disturbances {
			if i == j || other.cause == wrongClock || d.cause == wrongClock {
				continue
			}
			alone = alone && !d.overlaps(span{other.from, other.to + serviceBounds[other.cause].recovery})
			if j < i && d.from < other.to && d.node != other.node {
				add(outage, "", span{d.from, min(d.to, other.to)})
			}
		}
		if h.unreplicated || (d.cause&isolating != 0 && d.to-d.from > orderKeptTime) {
			add(outage, "", d.span)
		}
		if served := d.from + serviceBounds[d.cause].failover; alone && d.cause != wrongClock && served < d.to {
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
		isPlanned := func(d disturbance) bool { return d.node == k.node && d.overlaps(span{k.left, k.left}) }
		switch {
		case min(k.opened.to, k.left) > j.afterCalm(k.opened.from, answerTime):
			j.failConnection(k, "has waited too long for its CONNACK")
		case k.ending != lost, j.has(anyFault, k.left, k.left), j.mayBeDenied(k.ClientID, "", life), j.mayBeRemoved(k.ClientID, life, false):
		case k.session == nil && !j.has(anyCause, life.from, life.to):
			j.failConnection(k, "was refused")
		case k.session != nil && !slices.ContainsFunc(j.timeline, isPlanned) && !j.mayBeOvertaken(k):
			j.failConnection(k, "was closed")
		}
	}
}

// mayBeOvertaken reports whether an earlier CONNECT, which the client has given up, can have taken k over.
func (j *model) mayBeOvertaken(k *connection) bool {
	return slices.ContainsFunc(j.connections[k.ClientID], func(o *connection) bool {
		return o.session == nil && o.opened.from < k.opened.from && k.left < j.afterCalm(o.left, spreadTime)
	})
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
	for node, checks := range j.unready {
		for _, at := range checks {
			isAffected := func(d *disturbance) bool { return d.node == node && d.overlaps(span{at, at}) }
			if !j.has(anyCause, at, at) && !slices.ContainsFunc(j.disturbances, isAffected) {
				j.fail(node, at, nil, "not ready at %s", formatMoment(at))
			}
		}
	}
}
