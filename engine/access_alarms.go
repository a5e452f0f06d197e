package engine

import (
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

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
