package engine

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file counts and explains the messages that the rules hide, and the filters that they refuse.

// dropWithheld is the reason for ending a delivery that the permissions hide. Batch.dropped does not count it as a drop.
const dropWithheld = "withheld"

// hides reports whether the rules are known to hide a topic from the client of s.
func (s *Session) hides(name string) bool { return s.permissions.Load().Hides(name) }

// isHiddenSharedDelivery reports whether p is a delivery of a share group that would be withheld from s, and that may pass to another member.
func (s *Session) isHiddenSharedDelivery(p *slot) bool {
	return mayChangeMember(p) && s.permissions.Load().Judge(p.Msg.Topic) == permission.Withhold
}

// withhold counts a message that the permissions of s hide, and schedules the log line for the client's first one.
func (b *Batch) withhold(s *Session, name string) {
	b.counts[MessagesWithheld]++
	p := s.permissions.Load()
	if p != nil { // a source may have allowed the topic since
		s.refreshIfExpired(p, b.now)
	}
	access := s.ensureAccess()
	if last, clipped := access.lastWithheld.Load(), clipName(name); last == nil || *last != clipped {
		access.lastWithheld.Store(new(strings.Clone(clipped)))
	}
	if access.withheld.Add(1) == 1 {
		if suppressed, ok := mayLog(&b.e.revocation.withholdings, b.now); ok {
			b.withheld = append(b.withheld, firstWithheld{s, p, string([]byte(name)), suppressed}) // name may be in a read buffer
		}
	}
}

// A queued message that a new rule withholds is lost, so it raises the alarm. One that was queued unchecked, as after a restart or a move,
// may be hidden by a rule that has always applied. The permissions under which the queue has filled tell the two apart.

// hidesNothing stands for nil permissions in backlogState.queuedUnder.
var hidesNothing = new(permission.Permissions)

// noteQueuedUnder is called before permissions that may withhold messages replace old. s.subMu is held.
func (s *Session) noteQueuedUnder(old *permission.Permissions) {
	if old.IsWaiting() || s.subState.has(subsUnchecked) {
		return
	}
	if st := s.status(); st.queued+st.inflight == 0 {
		return
	}
	if queuedUnder := &s.ensureAccess().queuedUnder; old.Listing() == nil {
		queuedUnder.Store(hidesNothing)
	} else {
		queuedUnder.CompareAndSwap(nil, old)
	}
}

// newlyHiding returns the permissions of s if they withhold a queued message that earlier ones have allowed, and otherwise nil.
func (s *Session) newlyHiding(name string) *permission.Permissions {
	access, p := s.access.Load(), s.permissions.Load()
	if access == nil || p.Judge(name) != permission.Withhold {
		return nil
	}
	if earlier := access.queuedUnder.Load(); earlier == nil || earlier.Hides(name) {
		return nil
	}
	return p
}

// hiddenDelivery prepares a delivery for which isHiddenSharedDelivery is true to be passed to another member. s.mu is held.
func (s *Session) hiddenDelivery(sl slot) unfitDelivery {
	return unfitDelivery{s, sl, dropWithheld, s.newlyHiding(sl.Msg.Topic)}
}

// noteHidden schedules the report of a message that s has lost, unless p is nil. p is the result of newlyHiding.
func (b *Batch) noteHidden(s *Session, p *permission.Permissions, name string) {
	switch last := len(b.droppedBacklogs) - 1; {
	case p == nil:
	case last >= 0 && b.droppedBacklogs[last].s == s && b.droppedBacklogs[last].cause == hiddenCause:
		b.droppedBacklogs[last].messages++
	default:
		b.droppedBacklogs = append(b.droppedBacklogs, droppedBacklog{s, p, strings.Clone(name), hiddenCause, 1})
	}
}

// firstWithheld waits until no lock is held, to be logged.
type firstWithheld struct {
	s           *Session
	permissions *permission.Permissions
	topic       string
	suppressed  int64
}

func (b *Batch) logWithheld() {
	for _, x := range b.withheld {
		b.e.log.Warn("message withheld: an access rule denies its topic", "clientid", x.s.clientID, "username", x.s.names().Username,
			"topic", clipName(x.topic), "rule", x.permissions.HidingRule(x.topic), loglimit.Key, x.suppressed)
	}
	b.withheld = nil
}

// WithholdingRule names the access rule that hides a topic from the subscriptions of a client on this node, or returns "".
func (e *Engine) WithholdingRule(clientID, topic string) string {
	if s := e.sessionOf(clientID); s != nil {
		return s.permissions.Load().HidingRule(topic)
	}
	return ""
}

// logDeniedFilter logs the first filter that the access rules deny c, because the client may ignore the return code or get none.
func (c *Conn) logDeniedFilter(b *Batch, message, filter string, qos packet.QoS) {
	if b.unknown != nil || c.loggedRefusal {
		return
	}
	if suppressed, ok := mayLog(&b.e.revocation.refusals, b.now); ok {
		c.loggedRefusal = true
		b.e.log.Warn(message, "clientid", c.session.clientID, "username", c.username,
			"filter", clipName(filter), "rule", c.subject().nameRefusal(filter, qos), loglimit.Key, suppressed)
	}
}

// nameRefusal names what has just denied a filter. No lock is held.
func (x *subject) nameRefusal(filter string, qos packet.QoS) string {
	r := permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}
	var last *permission.Entry
	d := x.policy.Decide(x.who, r, x.newJudge(), func(entry *permission.Entry, _ Verdict) { last = entry })
	c, r, _ := x.policy.Translate(&x.info, r)
	switch d.Stage {
	case permission.OutOfScope:
		return "the filter is outside the client's tenant"
	case permission.ByLogin:
		return permission.NameDenial(x.who.Rules, "the rules of the client's login", c, r.Name)
	case permission.ByEntry:
		rules := last.Rules
		if last.Source != nil {
			a, _ := x.answers.Answer(last, c, r)
			rules = a.Rules
		}
		return permission.NameDenial(rules, last.Name, c, r.Name)
	}
	return "no rule allows the filter (mqtt.acl_nomatch)"
}

// An eventAlarm reports something that clients can cause at any rate. They only note it, and Advance raises the alarm.
type eventAlarm struct {
	event   atomic.Pointer[string] // the first one since the last tick
	clearAt int64                  // 0 unless the alarm is raised; only Advance uses it
}

func (a *eventAlarm) note(e *Engine, describe func() string) {
	if a.event.Load() == nil {
		a.event.Store(new(describe()))
		e.resumeTicks()
	}
}

// update returns the event for which the alarm has to be raised now, or "". The alarm lasts for lifetime after the last event, but
// only while it applies.
func (a *eventAlarm) update(now int64, lifetime time.Duration, applies bool) (event string, hasEnded bool) {
	latest := a.event.Swap(nil)
	isRaised := a.clearAt != 0
	switch {
	case applies && latest != nil:
		a.clearAt = now + int64(lifetime)
		if !isRaised {
			return *latest, false
		}
	case isRaised && (!applies || now >= a.clearAt):
		a.clearAt = 0
		return "", true
	}
	return "", false
}

// tickAlarm raises and clears the alarm with the definition d, which a reports. If message is not empty, it is logged with the alarm.
func (e *Engine) tickAlarm(now int64, a *eventAlarm, d *alarm.Definition, applies bool, message, advice string) {
	event, hasEnded := a.update(now, d.Lifetime, applies)
	if hasEnded {
		e.alarms.Clear(d.ID())
	} else if event != "" {
		if message != "" {
			e.log.Warn(message, "detail", event, "advice", advice)
		}
		e.alarms.Raise(d.New(event + "; " + advice + "."))
	}
}

// tickAccessAlarms raises and clears the alarms about what only a default or a missing plugin has denied.
func (e *Engine) tickAccessAlarms(now int64) {
	if a := &e.refusedNewcomer; a.clearAt != 0 || a.event.Load() != nil {
		applies := e.zones.has(e.allowsLocal) && e.LacksLogins()
		if event, hasEnded := a.update(now, alarm.LoginRequired.Lifetime, applies); hasEnded {
			e.alarms.Clear(alarm.LoginRequired.ID())
		} else if event != "" {
			advice := alarm.LoginAdvice
			if advise := e.loginAdvice.get(); advise != nil {
				advice = advise()
			}
			e.log.Warn("clients on other machines need a login, but no authentication plugin is loaded", "advice", advice)
			e.alarms.Raise(alarm.LoginRequired.New(event + "; " + advice + "."))
		}
	}
	e.retainer.tickAlarm(now)
	settings := e.settings.Load()
	e.tickAlarm(now, &e.unverified, alarm.UsernameUnverified, settings.VerifyUsernames, "access denied: the username is not verified",
		"have the login verify the username, or grant the topic by client ID; mqtt.trust_usernames = on lets every client use any user's rights")
	e.tickAlarm(now, &e.unmatched, alarm.PublishUnmatched, settings.ACLAllowLists, "message denied: no access rule allows it",
		"allow the topic in the access rules; to keep denying it without this alert, end the rules with {deny, all}. or set mqtt.acl_nomatch to deny")
	e.tickAlarm(now, &e.revocation.backlogDropped, alarm.BacklogDenied, true, "", "if that is a mistake, correct the rule")
	e.tickAlarm(now, &e.revocation.checksBehind, alarm.AccessChecksBehind, true, "checks of subscriptions are behind",
		"raise the plugin's pool size or acl_cache_ttl, or make the backend faster")
}
