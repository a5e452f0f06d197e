package simulation

import "slices"

// replaces reports whether b has a later timestamp than a. If clocks differ, that is certain only once a has reached every node.
func (j *model) replaces(b, a *message) bool {
	if a.conn == b.conn && !a.resent && !b.resent && !a.isWill() && !b.isWill() {
		return a.number < b.number
	}
	if j.has(wrongClock, 0, j.fate(b).to) {
		return j.spreadBy(a) < j.fate(b).from
	}
	return j.fate(a).to < j.fate(b).from
}

// spreadBy returns the moment by which every node has a retained message.
func (j *model) spreadBy(m *message) moment { return j.afterCalm(j.fate(m).to, spreadTime) }

// checkRetainedArrive requires that a subscription gets each retained message from before its SUBACK, or one that may have replaced it.
func (j *model) checkRetainedArrive() {
	for _, s := range j.sessions {
		arrived := map[*message]moment{}
		for _, d := range s.deliveries {
			arrived[d.message] = d.at
		}
		for _, x := range s.subscriptions {
			for topic, messages := range j.retained {
				if !x.matches(topic) || j.countedFor(s.client) > 0 {
					continue
				}
				for _, m := range messages {
					due := j.retainedOwedBy(x, m)
					if due == never {
						continue
					}
					settles := func(o *message) bool {
						mayBeCurrent := j.fate(o).from < due && !j.replaces(m, o)
						mayBeUnseen := o.deletes || j.mayExpire(o, due) || (o != m && j.spreadBy(o) > x.made.from) || (o.qos == 0 && due > x.conn.left)
						isAccountedFor := arrived[o] > x.made.from || j.dropped[drop{s.client, o}]
						return mayBeCurrent && (isAccountedFor || mayBeUnseen || (x.NoLocal && o.conn.ClientID == s.client))
					}
					if !slices.ContainsFunc(messages, settles) {
						j.fail(s.client, x.made.from, m, "%v was due at %s for the %v", m, formatMoment(due), x)
					}
				}
			}
		}
	}
}

// retainedOwedBy is owedBy for a message that was retained before the SUBACK.
func (j *model) retainedOwedBy(x *subscription, m *message) moment {
	f, s := j.fate(m), x.conn.session
	if !f.certain || f.from > x.made.to || x.made.to == never || x.declinesRetained() {
		return never
	}
	crosses := j.spreadBy(m) > x.made.from
	if s.isProbe && !crosses && x.conn.ending != lost {
		return x.conn.left
	}
	// A missed message does not follow "subscriptions from before the session's last move or its node's restart".
	due := j.due(s, max(x.made.to, f.to))
	if !j.lastsUntil(x, due) || ((crosses || x.QoS == 0) && due > x.conn.left) {
		return never
	}
	return due
}

// checkRetainedFirst applies to a topic's only retained message, if every node had it before the subscription.
func (j *model) checkRetainedFirst() {
	for _, s := range j.sessions {
		first := map[string]*message{}
		for _, d := range s.deliveries {
			m := d.message
			earlier, seen := first[m.topic]
			if !seen {
				first[m.topic] = m
			}
			if !seen || earlier == m || !d.Retain || len(j.retained[m.topic]) != 1 || j.mayHaveDropped(s.client, m) {
				continue
			}
			isEarly := func(x *subscription) bool { return x.matches(m.topic) && x.made.from < j.spreadBy(m) }
			mayBeRestored := d.Dup && j.has(anyFault, earlier.sent.from, d.at) // a crash amid a move puts forwarded messages first
			if j.spreadBy(m) < earlier.sent.from && !mayBeRestored && !slices.ContainsFunc(s.subscriptions, isEarly) {
				j.failDelivery(d, "after %v", earlier)
			}
		}
	}
}

func (j *model) checkRetainedCurrent() {
	for d := range j.allDeliveries {
		if !d.Retain {
			continue
		}
		m, s := d.message, d.conn.session
		for _, newer := range j.retained[m.topic] {
			if !j.fate(newer).certain || !j.replaces(newer, m) {
				continue
			}
			gone := j.spreadBy(newer)
			isOlder := func(x *subscription) bool { return x.matches(m.topic) && x.made.from < gone }
			if !slices.ContainsFunc(s.subscriptions, isOlder) || d.at > j.due(s, gone) {
				j.failDelivery(d, "although it was replaced by %v", newer)
				break
			}
		}
	}
}

// checkRetainedConverge compares the probes that have subscribed to a topic after its last change.
func (j *model) checkRetainedConverge() {
	for topic, messages := range j.retained {
		var values []*message
		for _, s := range j.sessions {
			isFinal := func(x *subscription) bool {
				isUnsettled := func(m *message) bool { return j.spreadBy(m) > x.made.from }
				return x.matches(topic) && x.made.to < never && x.conn.ending != lost && !slices.ContainsFunc(messages, isUnsettled)
			}
			if !s.isProbe || !slices.ContainsFunc(s.subscriptions, isFinal) {
				continue
			}
			var value *message
			for _, d := range s.deliveries {
				if d.message.topic == topic && d.message.retain && !j.mayExpire(d.message, now()) {
					value = d.message
				}
			}
			values = append(values, value)
			if value != values[0] {
				j.fail(s.client, never, value, "got %v, but an earlier probe got %v", value, values[0])
			}
		}
	}
}

// checkRetainedRepaired covers QoS 0, which is not otherwise owed in a fault. It applies to a topic's only message, once a probe has
// found it in a calm cluster, and to subscriptions whose connection has lasted.
func (j *model) checkRetainedRepaired() {
	foundAt := map[*message]moment{}
	for d := range j.allDeliveries {
		m := d.message
		if d.conn.session.isProbe && d.Retain && m.expiry == 0 && len(j.retained[m.topic]) == 1 && !j.has(anyCause, d.at, d.at) {
			foundAt[m] = d.at
		}
	}
	for _, s := range j.sessions {
		for _, x := range s.subscriptions {
			for _, m := range j.below[x.prefix] {
				at, found := foundAt[m]
				if !found || m.qos > 0 || m.isWill() || m.conn.ClientID == s.client || x.made.to > m.sent.from || j.countedFor(s.client) > 0 {
					continue
				}
				hasLasted := x.conn.left > at && j.lastsUntil(x, at) && j.spreadBy(m) < at
				if hasLasted && !slices.ContainsFunc(s.deliveries, func(d *delivery) bool { return d.message == m }) {
					j.fail(s.client, m.sent.from, m, "%v is retained, but has not arrived", m)
				}
			}
		}
	}
}

// checkOnline has no allowance. It applies to each probe of a calm cluster, and to each device that is connected throughout that probe.
func (j *model) checkOnline() {
	for _, s := range j.sessions {
		i := slices.IndexFunc(s.subscriptions, func(x *subscription) bool { return x.prefix == "status/" && x.made.to < never })
		if !s.isProbe || i < 0 {
			continue
		}
		probe := span{s.subscriptions[i].made.from - spreadTime, s.subscriptions[i].conn.left}
		if j.has(anyCause, probe.from, probe.to) {
			continue
		}
		status := map[string]*message{}
		for _, d := range s.deliveries {
			status[d.message.topic] = d.message
		}
		for _, m := range j.below["status/"] {
			isOnline := m.retain && !m.isWill() && span{m.sent.to, m.conn.left}.contains(probe)
			if got := status[m.topic]; isOnline && (got == nil || got.isWill()) {
				j.fail(m.conn.ClientID, m.sent.to, m, "is connected after %v, but its status at %s is %v", m, formatMoment(probe.to), got)
			}
		}
	}
}
