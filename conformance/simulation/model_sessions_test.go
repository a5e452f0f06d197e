package simulation

import (
	"slices"
	"strings"
	"time"
)

// next returns the client's next attempt to connect after k, which is never opened if there is none.
func (j *model) next(k *connection) *connection {
	list := j.connections[k.ClientID]
	if i := k.index + 1; i < len(list) {
		return list[i]
	}
	return &connection{opened: notYet}
}

// ended returns the period in which the cluster has ended k. In a fault, that can be long before or after the client notices.
func (j *model) ended(k *connection) span {
	if j.isEndPersisted(k) {
		return span{k.left, k.closed + commitTime}
	}
	return span{max(k.opened.from, j.lastFaultless(k.left)-spreadTime), j.afterCalm(k.closed, spreadTime)}
}

// isEndPersisted reports whether the client has closed k while its node could commit that, whatever other nodes were doing.
func (j *model) isEndPersisted(k *connection) bool {
	p := span{k.left, k.closed + commitTime}
	endsNode := func(d *disturbance) bool {
		return d.node == k.node && d.cause&^(lagging|wrongClock) != 0 && d.overlaps(p)
	}
	isOwn := k.session != nil && (k.ending == dropped || k.ending == disconnected)
	// Input waits behind a request that a fault holds up.
	return isOwn && k.unanswered == 0 && !j.has(isolating, p.from, p.to) && !slices.ContainsFunc(j.disturbances, endsNode)
}

// mayBeUnclaimed applies "A node without a quorum accepts clean sessions without the other nodes' knowledge".
func (j *model) mayBeUnclaimed(k *connection) bool {
	if !k.isClean() || !j.has(isolating, k.opened.from, min(k.opened.to, k.left)) {
		return false
	}
	if k.session == nil || !k.CleanStart { // its node may have recorded nothing, or the fence of an earlier connection
		return true
	}
	return slices.ContainsFunc(j.unclaimed[k.ClientID], func(at moment) bool { return k.opened.contains(span{at, at}) })
}

func (j *model) deriveWillFate(k *connection) fate {
	end, next, delay := j.ended(k), j.next(k), seconds(min(k.will.delay, k.SessionExpiry))
	f := fate{span: span{end.from, j.afterCalm(k.closed, spreadTime)}}
	if delay > 0 {
		f.to = j.afterCalm(end.to+delay, timerSlack)
	}
	life := span{k.opened.from, f.to}
	isForced := j.mayBeDenied(k.ClientID, "", life) || j.mayBeRemoved(k.ClientID, life, false)
	mayEndSession, mayBeDropped := isForced, j.mayBeUnclaimed(k)
	for o := next; o.opened.from < f.to && o.opened.from < never; o = j.next(o) {
		mayEndSession = mayEndSession || o.CleanStart
		// A will "is dropped and counted if it could come too late", and "their old wills are dropped and counted".
		mayAbandonWill := o.CleanStart && j.has(outage, o.opened.from, min(o.opened.to, o.left))
		mayBeDropped = mayBeDropped || j.mayBeUnclaimed(o) || mayAbandonWill
	}
	if !mayEndSession {
		f.from += delay
	}
	isCanceled := k.ending == disconnected || (next.present && next.opened.to < f.from)
	// A takeover waits only five seconds for a DISCONNECT behind input that a limit holds back.
	mayBeForced := next.opened.from < k.left+spreadTime && next.opened.to >= k.left+5*time.Second
	mayBeUnread := k.ending == disconnected && k.unanswered > 0 && mayBeForced
	if isCanceled && !isForced && !mayBeUnread && (j.isEndPersisted(k) || !j.has(anyCause, end.from, end.to)) {
		return fate{span: notYet}
	}
	if j.isDenied(k.Username, k.will.topic, life, 0) {
		return fate{span: notYet}
	}
	mayBeCanceled := k.ending == disconnected || j.mayBeDenied(k.ClientID, k.will.topic, life) || (delay > 0 && next.opened.from < f.to)
	mayBeLost := j.unreplicated && j.has(anyFault, end.from, f.to) // "if two nodes fail together"
	// "It may not record the wills of the clients that connect meanwhile."
	unrecorded := span{k.opened.from, j.afterFree(slowOrFullDisk, k.opened.from, 5*time.Second+spreadTime)}
	mayBeLost = mayBeLost || (j.has(slowOrFullDisk, k.opened.from, k.opened.to) && j.beginsWithin(crashed|silent, unrecorded))
	f.certain = k.session != nil && k.closed < never && !mayBeCanceled && !isForced && !mayBeDropped && !mayBeLost
	return f
}

// mayBeRemoved reports whether the operator may have disconnected a client in a period, or have deleted its session.
func (j *model) mayBeRemoved(client string, p span, deleted bool) bool {
	return slices.ContainsFunc(j.removals, func(r *removal) bool {
		return r.client == client && (r.deletes || !deleted) && p.overlaps(span{r.from, j.afterCalm(r.to, spreadTime)})
	})
}

// mayHaveEnded reports whether the session of k may have expired or been deleted by a moment, if k was its last connection.
func (j *model) mayHaveEnded(k *connection, by moment) bool {
	expiry := k.SessionExpiry
	for o := j.next(k); o.session == nil && o.opened.from < by; o = j.next(o) { // a failed attempt may have changed it
		expiry = min(expiry, o.SessionExpiry)
	}
	return j.ended(k).from+seconds(expiry)-timerSlack < by || j.mayBeRemoved(k.ClientID, span{k.opened.from, by}, true)
}

// allReturns yields each accepted connection, preceded by the client's previous one.
func (j *model) allReturns(yield func(previous, k *connection) bool) {
	last := map[string]*connection{}
	for k := range j.allConnections {
		if k.session == nil {
			continue
		}
		if previous := last[k.ClientID]; previous != nil && !yield(previous, k) {
			return
		}
		last[k.ClientID] = k
	}
}

func (j *model) checkSessionsLast() {
	for previous, k := range j.allReturns {
		if !k.present && !k.CleanStart && !j.mayHaveEnded(previous, k.opened.to) {
			j.failConnection(k, "has found no session")
		}
	}
}

// checkSessionsEnd also covers clean starts and expiry.
func (j *model) checkSessionsEnd() {
	for previous, k := range j.allReturns {
		hasDeleted := func(r *removal) bool {
			isBetween := k.session.connections[0].opened.to < r.from && r.to < k.opened.from
			return r.client == k.ClientID && r.deletes && r.succeeded && isBetween && !j.has(badDisk, r.from, r.to)
		}
		hasExpired := j.ended(previous).to+seconds(previous.SessionExpiry)+timerSlack < j.next(previous).opened.from
		if previous.isClean() {
			hasExpired = hasExpired || !(j.mayBeUnclaimed(previous) || j.has(slowOrFullDisk, previous.opened.from, previous.opened.to))
		}
		if k.present && (k.CleanStart || hasExpired || slices.ContainsFunc(j.removals, hasDeleted)) {
			j.failConnection(k, "has resumed a session that had ended")
		}
	}
}

func (j *model) checkOneConnection() {
	for k := range j.allConnections {
		for o := j.next(k); k.session != nil && o.opened.from < k.closed; o = j.next(o) {
			if j.afterCalm(o.opened.to, spreadTime) < min(k.closed, o.closed, now()) {
				j.failConnection(k, "has stayed open beside that of "+formatMoment(o.opened.from))
			}
		}
	}
}

func (j *model) checkKeepAlive() {
	for k := range j.allConnections {
		if k.ending == silenced && min(k.closed, now()) > j.afterCalm(k.left, keepAlive*3/2+timerSlack) {
			j.failConnection(k, "has outlasted its keep-alive")
		}
	}
}

// covers reports whether a denial applies to a topic. The empty topic stands for the login.
func (d *denial) covers(topic string) bool {
	return (d.prefix == "") == (topic == "") && strings.HasPrefix(topic, d.prefix)
}

// knownBy returns the moment by which every running node has a denial. If the leader fails just then, that takes an election.
func (j *model) knownBy(d *denial) moment {
	at := j.afterFree(isolating, d.imposed.to, spreadTime)
	if j.beginsWithin(crashed|silent|planned, span{d.imposed.from, at}) {
		return at + electionTime
	}
	return at
}

// isDenied reports whether a denial has applied for a whole period, and for some time before. A node without a quorum may not know it.
func (j *model) isDenied(user, topic string, p span, before time.Duration) bool {
	return slices.ContainsFunc(j.denials, func(d *denial) bool {
		return d.user == user && d.covers(topic) && span{j.afterFree(isolating, j.knownBy(d), before), d.lifted.from}.contains(p)
	})
}

// mayBeDenied reports whether a denial may have applied to a client in a period, under any username that it had then.
func (j *model) mayBeDenied(client, topic string, p span) bool {
	return slices.ContainsFunc(j.denials, func(d *denial) bool {
		if !d.covers(topic) || !p.overlaps(span{d.imposed.from, j.afterCalm(d.lifted.to, spreadTime)}) {
			return false
		}
		return d.user == client || slices.ContainsFunc(j.connections[client], func(k *connection) bool {
			return k.Username == d.user && p.overlaps(span{k.opened.from, k.closed})
		})
	})
}

func (j *model) checkDenials() {
	for k := range j.allConnections {
		if k.session != nil && j.isDenied(k.Username, "", k.opened, 0) {
			j.failConnection(k, "was accepted")
		}
		for _, d := range j.denials {
			if d.user != k.Username || !d.disconnects {
				continue
			}
			if j.afterFree(isolating|silent, max(j.knownBy(d), k.opened.to), spreadTime) < min(k.closed, d.lifted.from) {
				j.failConnection(k, "has outlasted its login")
			}
		}
	}
	for _, s := range j.sessions {
		for _, x := range s.subscriptions {
			if x.made.to < never && j.isDenied(x.conn.Username, x.prefix, x.made, 0) {
				j.fail(s.client, x.made.from, nil, "the %v was granted", x)
			}
		}
	}
	for d := range j.allDeliveries {
		sent := span{d.at, d.at}
		if d.Dup { // "It is resent until it is acknowledged."
			sent.from = min(d.at, j.fate(d.message).from)
		}
		if j.isDenied(d.conn.Username, d.message.topic, sent, recheckTime) {
			j.failDelivery(d, "although the topic is denied")
		}
	}
}
