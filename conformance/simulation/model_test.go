package simulation

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// rules pairs each check of the model with the sentence of guarantees.md that it checks.
var rules = []struct {
	sentence string
	check    func(*model)
}{
	{"No persistent session, subscription or acknowledged message is lost.", (*model).checkOwedMessages},
	{"keeps receiving messages while its members change nodes.", (*model).checkShareGroup},
	{"the queues of sinks, web hooks and bridges.", (*model).checkOutbox},
	{"applies likewise to UNSUBACK and to changed subscription options.", (*model).checkSubscribed},
	{"QoS 0 delivers at most once, QoS 1 at least once, and QoS 2 exactly once.", (*model).checkDuplicates},
	{"QoS 2 messages are delivered exactly once", (*model).checkReleased},
	{"On one topic, a subscriber gets each publisher's messages in order", (*model).checkOrder},
	{"The message expires.", (*model).checkExpiry},
	{"a connection that ends abnormally has its will published once**, unless a will delay cancels it.", (*model).checkPublished},
	{"An acknowledged message with the retain flag is therefore retained", (*model).checkRetainedArrive},
	{"A new subscription gets a topic's retained message before any newer message on that topic.", (*model).checkRetainedFirst},
	{"A retained message that was replaced or deleted does not return", (*model).checkRetainedCurrent},
	{"A subscriber that has missed a new retained message", (*model).checkRetainedRepaired},
	{"All nodes converge on the same retained messages.", (*model).checkRetainedConverge},
	{"a connected device whose retained `online` was acknowledged has that status", (*model).checkOnline},
	{"A client resumes its session on any other node, with Session Present set.", (*model).checkSessionsLast},
	{"A deletion that reports success has ended the session, even if it was moving.", (*model).checkSessionsEnd},
	{"A client ID has one session and at most one connection in the whole cluster.", (*model).checkOneConnection},
	{"for 1.5 times its keep-alive.", (*model).checkKeepAlive},
	{"A change to users or settings is stored on a quorum of nodes before it is confirmed.", (*model).checkDenials},
	{servedSentence, (*model).checkConnectionsServed},
	{servedSentence, (*model).checkRequestsServed},
	{servedSentence, (*model).checkNodesReady},
}

const servedSentence = "A healthy cluster refuses or disconnects a client only for"

func TestRulesQuoteTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/guarantees.md")
	testkit.Must(t, err)
	text := strings.Join(strings.Fields(string(page)), " ")
	for _, r := range rules {
		if !strings.Contains(text, r.sentence) {
			t.Errorf("guarantees.md does not say %q", r.sentence)
		}
	}
}

// The model judges a finished history. It says what each client must, may and must not have received.
type model struct {
	*history
	timeline
	fates    []fate                // by the number of the message
	retained map[string][]*message // by topic
	below    map[string][]*message // by each prefix of the topic
	owed     int                   // the deliveries that it has required

	violations int // of the current rule
	first      string
}

// A fate says when a message was published, if at all. It begins never if the message must not be published.
type fate struct {
	span
	certain bool
}

// judge returns the first violation of each rule, and the number of deliveries that the model has required.
func judge(h *history) (violations []string, owed int) {
	j := &model{history: h, timeline: newTimeline(h), retained: map[string][]*message{}, below: map[string][]*message{}}
	for _, m := range h.messages {
		j.fates = append(j.fates, j.deriveFate(m))
		for i, c := range m.topic {
			if c == '/' || i == len(m.topic)-1 {
				j.below[m.topic[:i+1]] = append(j.below[m.topic[:i+1]], m)
			}
		}
		if m.retain && j.fate(m).from < never {
			j.retained[m.topic] = append(j.retained[m.topic], m)
		}
	}
	for _, r := range rules {
		j.violations = 0
		r.check(j)
		if j.violations > 0 {
			violations = append(violations, fmt.Sprintf("%d violations of %q\n  %s", j.violations, r.sentence, j.first))
		}
	}
	return violations, j.owed
}

// fail records a violation that concerns a client around a moment. m may be nil.
func (j *model) fail(client string, at moment, m *message, format string, args ...any) {
	j.violations++
	if j.violations == 1 {
		j.first = client + ": " + fmt.Sprintf(format, args...) + j.excerpt(client, at, m)
	}
}

func (j *model) failDelivery(d *delivery, format string, args ...any) {
	j.fail(d.conn.ClientID, d.at, d.message, "%v arrived at %s %s", d.message, formatMoment(d.at), fmt.Sprintf(format, args...))
}

func (j *model) failConnection(k *connection, what string) {
	j.fail(k.ClientID, k.opened.from, nil, "the connection of %s %s", formatMoment(k.opened.from), what)
}

func (j *model) allConnections(yield func(*connection) bool) {
	for _, list := range j.connections {
		for _, k := range list {
			if !yield(k) {
				return
			}
		}
	}
}

func (j *model) allDeliveries(yield func(*delivery) bool) {
	for _, s := range j.sessions {
		for _, d := range s.deliveries {
			if !yield(d) {
				return
			}
		}
	}
}

func (j *model) fate(m *message) fate { return j.fates[m.number] }

func (j *model) deriveFate(m *message) fate {
	if m.isWill() {
		return j.deriveWillFate(m.conn)
	}
	f := fate{m.sent, m.sent.to < never}
	switch {
	case m.qos == 0:
		f.to = j.afterCalm(f.from, spreadTime)
		f.certain = f.to < m.conn.left && !j.has(anyCause, f.from, f.to)
	case !f.certain && m.resent:
	case !f.certain:
		f.to = j.afterCalm(f.from, answerTime)
	case m.resent: // the first copy can be the later one
		f.to = j.afterFree(anyFault, f.to, 0)
	}
	if !m.resent && j.isDenied(m.conn.Username, m.topic, f.span, 0) {
		return fate{span: notYet}
	}
	f.certain = f.certain && !j.mayBeDenied(m.conn.ClientID, m.topic, f.span)
	if m.delay > 0 {
		f.span = span{f.from + seconds(m.delay) - timerSlack, j.afterCalm(f.to+seconds(m.delay), timerSlack)}
	}
	return f
}

// due returns the moment by which a session must have got what it was owed at from.
func (j *model) due(s *session, from moment) moment {
	for _, k := range s.connections {
		if k.left > from {
			if at := j.afterCalm(max(from, k.opened.to), deliveryTime); at <= min(k.left, now()) {
				return at
			}
		}
	}
	return never
}

// lastsUntil reports whether a subscription was certainly in effect from its SUBACK until a moment.
func (j *model) lastsUntil(x *subscription, at moment) bool {
	return at < x.removed.from && !j.mayBeDenied(x.conn.ClientID, x.prefix, span{x.made.from, at})
}

func (j *model) mayExpire(m *message, by moment) bool {
	return m.expiry > 0 && j.fate(m).from+seconds(m.expiry)-timerSlack < by
}

// isUninterrupted reports whether a session had one connection to a calm cluster for a whole period. Only then is QoS 0 owed.
func (j *model) isUninterrupted(s *session, p span) bool {
	covers := func(k *connection) bool { return span{k.opened.to + spreadTime, k.left}.contains(p) }
	return !j.has(anyCause, p.from, p.to) && slices.ContainsFunc(s.connections, covers)
}

// owedBy returns the moment by which a subscription must have delivered m, or never.
func (j *model) owedBy(x *subscription, m *message) moment {
	f, s, since := j.fate(m), x.conn.session, x.made.to
	if !f.certain || m.deletes || !x.matches(m.topic) || (x.NoLocal && m.conn.ClientID == s.client) {
		return never
	}
	if j.unreplicated || m.isWill() { // a node that cannot reach the leader publishes these without the newest subscriptions
		since = j.afterCalm(since, 0)
	}
	isUndone := func(r *removal) bool { // a crash can bring the session back, without the messages of the meantime
		return r.client == s.client && r.deletes && !r.succeeded && f.overlaps(span{r.from, j.afterCalm(r.to, 0)})
	}
	if slices.ContainsFunc(j.removals, isUndone) {
		return never
	}
	due := j.due(s, f.to)
	if f.from < since || !j.lastsUntil(x, due) || j.mayExpire(m, due) || (min(m.qos, x.QoS) == 0 && !j.isUninterrupted(s, span{f.from, due})) {
		return never
	}
	return due
}

// checkOwedMessages excuses the messages that a node has reported as dropped, and one loss for each drop whose message is not known.
func (j *model) checkOwedMessages() {
	missed := map[string]int{}
	for _, s := range j.sessions {
		arrived := map[*message]moment{}
		for _, d := range slices.Backward(s.deliveries) {
			arrived[d.message] = d.at
		}
		dues := map[int]moment{} // by the number of the message
		for _, x := range s.subscriptions {
			for _, m := range j.below[x.prefix] {
				if due := j.owedBy(x, m); due < never && !x.isShared() {
					dues[m.number] = due // it does not depend on the subscription
				}
			}
		}
		for _, number := range slices.Sorted(maps.Keys(dues)) {
			m, due := j.messages[number], dues[number]
			j.owed++
			if at, ok := arrived[m]; ok && at <= due || j.dropped[drop{s.client, m}] {
				continue
			}
			missed[s.client]++
			if missed[s.client] > j.countedFor(s.client) {
				_, late := arrived[m]
				j.fail(s.client, j.fate(m).from, m, "%v was due at %s (arrived later: %t, counted drops: %d)", m, formatMoment(due), late, j.countedFor(s.client))
			}
		}
	}
}

// checkShareGroup relies on members that subscribe before the first job, and never give up their sessions.
func (j *model) checkShareGroup() {
	done := map[*message]bool{}
	for d := range j.allDeliveries {
		if d.message.topic == jobTopic && done[d.message] && d.QoS == 2 {
			j.failDelivery(d, "for the second time in the group")
		}
		done[d.message] = true
	}
	for d := range j.dropped {
		if d.client == "member0" || d.client == "member1" {
			done[d.message] = true
		}
	}
	j.requireJobs("member0", done, j.countedFor("member0")+j.counted["member1"])
}

func (j *model) checkOutbox() { j.requireJobs(outboxName, j.exported, j.counted[outboxName]) }

func (j *model) requireJobs(consumer string, done map[*message]bool, counted int) {
	for _, m := range j.messages {
		if m.topic == jobTopic && j.fate(m).certain && !done[m] {
			counted--
			if counted < 0 {
				j.fail(consumer, m.sent.from, m, "%v is missing", m)
			}
		}
	}
}

func (j *model) checkSubscribed() {
	for d := range j.allDeliveries {
		m := d.message
		explains := func(x *subscription) bool {
			removed := x.removed.to
			if j.unreplicated && removed < never { // a node that cannot reach the leader keeps publishing with its old routes
				removed = j.afterFree(badNetwork, removed, 0)
			}
			inEffect := x.made.from < d.at && m.sent.from < removed
			isEcho := x.NoLocal && m.conn.ClientID == d.conn.ClientID && !d.Retain
			hasID := x.id == 0 || slices.Contains(d.SubscriptionIDs, x.id)
			lacksFlag := x.RetainAsPublished && m.retain && !d.Retain
			isUnwanted := d.Retain && x.declinesRetained()
			return x.matches(m.topic) && inEffect && !isEcho && !isUnwanted && !lacksFlag && hasID && (d.QoS == min(m.qos, x.QoS) || x.isReplay())
		}
		if !slices.ContainsFunc(d.conn.session.subscriptions, explains) || (d.Retain && !m.retain) {
			j.failDelivery(d, "without a subscription that has these options")
		}
	}
}

// checkPublished also covers denied and delayed messages.
func (j *model) checkPublished() {
	for d := range j.allDeliveries {
		if from := j.fate(d.message).from; d.at < from {
			j.failDelivery(d, "but its earliest time is %s", formatMoment(from))
		}
	}
}

// checkDuplicates ignores copies with the retain flag: a message can arrive "first as the retained message and then live".
func (j *model) checkDuplicates() {
	for _, s := range j.sessions {
		previous := map[*message]*delivery{}
		for _, d := range s.deliveries {
			m := d.message
			if d.Retain || (m.resent && m.qos == 1) {
				continue
			}
			p := previous[m]
			previous[m] = d
			if p == nil {
				continue
			}
			mayLackAck := p.conn != d.conn && j.afterCalm(p.at, spreadTime) > p.conn.left
			mayRepeat := (d.QoS == 1 && mayLackAck) || (min(p.QoS, d.QoS, m.qos) < 2 && m.qos > 0 && j.has(anyFault, m.sent.from, d.at))
			mayRepeatWill := j.unreplicated && m.isWill() && j.has(anyFault, j.fate(m).from, d.at)
			if !mayRepeat && !mayRepeatWill {
				j.failDelivery(d, "after the %v", p)
			}
		}
	}
}

// checkReleased requires a PUBREL for each QoS 2 delivery. Without it, the client discards the next message that has the same identifier.
func (j *model) checkReleased() {
	for _, s := range j.sessions {
		for _, d := range slices.AppendSeq(slices.Clone(s.displaced), maps.Values(s.unreleased)) {
			if j.due(s, d.at) < never || slices.Contains(s.displaced, d) {
				j.failDelivery(d, "and was never released")
			}
		}
	}
}

// checkExpiry ignores a message whose delivery had begun before it expired.
func (j *model) checkExpiry() {
	for d := range j.allDeliveries {
		m := d.message
		if m.expiry == 0 || d.Dup {
			continue
		}
		left := j.fate(m).to + seconds(m.expiry) + timerSlack - d.at
		// The time that a packet spends in the network is not deducted, and can count as a whole second in each move.
		for _, k := range j.connections[d.conn.ClientID] {
			if k.opened.overlaps(span{m.sent.from, d.at}) && k.session != nil {
				left += seconds(1)
			}
		}
		mayBeHeld := j.has(isolating, m.sent.from, j.fate(m).to+spreadTime) || j.has(isolating, d.at, d.at) || j.has(badNetwork|badDisk, m.sent.from, d.at)
		if left < seconds(d.Expiry) && !mayBeHeld {
			j.failDelivery(d, "with an expiry of %d", d.Expiry)
		}
		if d.conn.Version == 5 && !d.HasExpiry {
			j.failDelivery(d, "without an expiry")
		}
	}
}

// checkOrder compares the first arrivals of each client's messages on each topic.
func (j *model) checkOrder() {
	for _, s := range j.sessions {
		seen, newest := map[*message]bool{}, map[[2]string]*message{}
		for _, d := range s.deliveries {
			m := d.message
			if d.Retain || seen[m] || m.delay > 0 || m.topic == jobTopic {
				continue
			}
			seen[m] = true
			source := [2]string{m.conn.ClientID, m.topic}
			if n := newest[source]; n == nil || isSentBefore(n, m) {
				newest[source] = m
			} else if !j.mayOvertake(n, d) {
				j.failDelivery(d, "after %v", n)
			}
		}
	}
}

func isSentBefore(a, b *message) bool {
	if a.conn == b.conn && (a.isWill() || b.isWill()) {
		return b.isWill()
	}
	return a.number < b.number
}

// mayOvertake lists the exceptions of "A client's connections stay in order" and "Order during a long outage".
func (j *model) mayOvertake(newer *message, d *delivery) bool {
	m, k := d.message, d.message.conn
	during := func(c cause) bool { return j.has(c, j.fate(m).from, d.at) }
	precedes := func(x *subscription) bool {
		return x.matches(m.topic) && x.made.to <= j.fate(m).from && d.at < x.removed.from
	}
	mayHaveBeenDropped := j.countedFor(d.conn.ClientID) > 0 || (d.Dup && j.mayExpire(m, d.at))
	switch {
	case m.resent && m.qos == 1: // this may be the second copy
		return true
	case m.resent && j.has(slowOrFullDisk, m.sent.from, m.sent.from): // the client may have missed the rejection of the first copy
		return true
	case m.qos > 0 && during(anyFault) && !slices.ContainsFunc(d.conn.session.subscriptions, precedes): // a link repeats it for a newer subscription
		return true
	case m.qos > 0 && during(anyFault) && mayHaveBeenDropped: // a crash has undone that
		return true
	case k == newer.conn && !newer.isWill():
		return during(outage) && j.unreplicated
	case during(outage), j.mayBeUnclaimed(k), j.mayBeUnclaimed(newer.conn):
		return true
	case k != newer.conn && k.isClean() && j.has(badNetwork, k.left, k.left) && j.beginsWithin(planned, span{k.left - spreadTime, k.left + spreadTime}):
		return true // its node has shut down without reaching all others, and the registry may have lost its entry with one of them
	case m.qos == 0, k.isClean() && k.will == nil:
		return during(anyFault)
	case k != newer.conn && k.session != newer.conn.session && j.beginsWithin(crashed|silent, span{k.left, k.closed + spreadTime}):
		return true // the journal has no trace of a session that has ended, so nobody waits for its messages
	case m.isWill() && j.beginsWithin(crashed|silent, span{k.left, k.closed + spreadTime}) && k.ending != lost:
		return true
	}
	bothMoved := k != newer.conn && d.conn.present && d.conn.opened.to > m.sent.from-commitTime
	return (during(lagging) && bothMoved) || (during(badNetwork) && d.conn.opened.to > j.lastFaultless(m.sent.from))
}

func (j *model) beginsWithin(c cause, p span) bool {
	return slices.ContainsFunc(j.disturbances, func(d *disturbance) bool { return d.cause&c != 0 && p.contains(span{d.from, d.from}) })
}
