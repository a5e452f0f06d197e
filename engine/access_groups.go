package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// An offline session loses nothing by a denial, except what an access group has stopped allowing:
//
//	A session queues nothing through a group while that group does not allow it.
//
// Each subscription therefore records its group grants, which are what groups allowed of its filter at the last check. They are stored and
// move with it, because neither a restarted node nor a new home knows the earlier groups. Only those filters are ever taken offline, so
// a session that lacks its token keeps what the token has allowed.

// GroupAware is an Authorizer that has access groups. Package permission describes it.
type GroupAware = permission.GroupAware

// FollowGroups makes the access groups apply to offline sessions, and catches up with their changes. Call it before messages flow, but
// after the tenants are known, because the groups of a tenant's users would otherwise seem to allow nothing.
func (e *Engine) FollowGroups() {
	e.revocation.followsGroups.Store(true)
	e.eachClientSession(e.ctx, func(s *Session) {
		if s.dependsOnGroups() {
			s.recheck()
		}
	})
}

// StoreGroupGrants says whether the store may get StoredSubscription.GroupGrants, as it does by default. Turn that off while a node
// with a copy of the store cannot read them.
func (e *Engine) StoreGroupGrants(on bool) {
	if wasOff := e.revocation.omitsGroupGrants.Swap(!on); !on || !wasOff {
		return
	}
	b := e.borrowBatch()
	defer b.release()
	e.eachClientSession(e.ctx, func(s *Session) {
		for u := range s.eachActiveSub {
			if u.groupGrants() != "" && !s.isStub() {
				s.noteParts(b, u, u.stored())
			}
		}
	})
}

func (u *sub) groupGrants() Parts {
	if p := u.byGroups.Load(); p != nil {
		return *p
	}
	return ""
}

func (u *sub) storeGroupGrants(grants Parts) {
	switch {
	case grants == "":
		u.byGroups.Store(nil)
	case grants == u.parts():
		u.byGroups.Store(u.granted.Load())
	default:
		u.byGroups.Store(new(grants))
	}
}

// setGroupGrants changes the group grants of u, also in the store. s.subMu is held.
func (s *Session) setGroupGrants(b *Batch, u *sub, grants Parts) {
	if grants == u.groupGrants() {
		return
	}
	before := u.stored()
	s.subs.count(u, -1)
	u.storeGroupGrants(grants)
	s.noteParts(b, u, before)
	s.subs.count(u, 1)
	s.noteStanding(u)
	s.subState.set(subsChanged, true)
}

// isGroupMember reports whether an access group may apply to the client of s. No lock is held.
func (s *Session) isGroupMember() bool {
	policy := s.e.hostEngine().policy()
	groups, _ := policy.Groups()
	return groups != nil && s.kind.has(isClient) && groups.IsMember(s.names().Username)
}

// dependsOnGroups reports whether a check of s could change its group grants. No lock is held.
func (s *Session) dependsOnGroups() bool {
	if !s.e.revocation.followsGroups.Load() {
		return false
	}
	if s.isGroupMember() {
		return true
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.subState.has(subsHaveGroupGrants) && slices.ContainsFunc(s.activeSubs(), func(u *sub) bool { return u.groupGrants() != "" })
}

// offlinePolicy returns the chain that judges the offline sessions of e. A guest has none, and cannot query the sources of its host.
func (e *Engine) offlinePolicy() permission.Policy {
	policy := e.hostEngine().policy()
	if e.guest != nil {
		policy.Entries = slices.DeleteFunc(slices.Clone(policy.Entries), func(entry permission.Entry) bool { return entry.Source != nil })
	}
	return policy
}

// findGroupGrants is permission.Policy.GroupGrants for u. A replay has none, because its history is a right of its own.
func (x *subject) findGroupGrants(u *sub) (granted, possible Parts) {
	groups, _ := x.policy.Groups()
	if groups == nil || u.reader != nil || x.isExempt(u) || !x.isComplete && groups.IsSuperuser(x.info.Username) {
		return "", ""
	}
	if granted, possible = x.policy.GroupGrants(x.who, u.bare()); x.isComplete {
		return granted, ""
	}
	return granted, possible
}

// reviewGroupGrants follows the other review of u, whose finding is f. That one takes nothing from an offline session, or while the engine
// lacks rules. In those cases, this one takes the group grants that have ended, as far as nothing else allows them.
func (p *plan) reviewGroupGrants(u *subReview, f finding) {
	if u.to == subSuspended || !p.s.e.revocation.followsGroups.Load() {
		return
	}
	before := u.toGroupGrants
	granted, possible := p.findGroupGrants(u.sub)
	u.toGroupGrants = granted
	isSettled := p.conn != nil && f.allowed && f.isFinal() && u.toParts == f.parts
	isRevived := u.from == subSuspended && u.toParts == f.parts
	if before == granted || isSettled || isRevived {
		return
	}
	// The grants stay recorded until it is known what becomes of them. A source that fails cannot keep a group's right alive.
	awaitsAnswer := !f.allowed && f.missing && f.question != nil
	takes := p.conn == nil || p.s.e.lacksRules()
	if takes && awaitsAnswer {
		p.follow(f)
	}
	kept, ended := granted.List(), []string(nil)
	for filter := range before.All() {
		switch {
		case granted.Covers(filter):
		case !takes || awaitsAnswer || possible.Covers(filter):
			kept = append(kept, filter)
		default:
			ended = append(ended, filter)
		}
	}
	if u.toGroupGrants = NewParts(kept); len(ended) > 0 {
		u.takeGroupGrants(NewParts(ended), f)
	}
}

// takeGroupGrants ends what u has only through the given grants. f says what is allowed now.
func (u *subReview) takeGroupGrants(ended Parts, f finding) {
	if isWhollyAllowed := f.allowed && f.parts == ""; !isWhollyAllowed {
		had := u.toParts.AppendOr(nil, u.bare())
		rest := slices.DeleteFunc(slices.Clone(had), ended.Covers)
		if u.hasLostGroupGrant = len(rest) < len(had); u.hasLostGroupGrant {
			u.toParts = NewParts(append(rest, f.parts.List()...))
		}
		if u.hasLostGroupGrant && u.toParts == "" { // the rest of a suspended subscription does not matter, and leaving it saves records
			u.to, u.isAllowed, u.toParts, u.toGroupGrants = subSuspended, false, u.parts(), u.groupGrants()
			return
		}
	}
	// If the subscription still matches an ended grant, that may have been an exception to a deny rule.
	if f.allowed && (u.toParts == "" || slices.ContainsFunc(ended.List(), u.toParts.Covers)) {
		u.hasLostGroupGrant, u.lostTopics = true, ended
	}
}

// applyLostGroupGrants narrows or suspends the subscriptions of an offline session, and reports whether there were any. Session.subMu is held.
func (p *plan) applyLostGroupGrants(b *Batch, c *change) bool {
	if !slices.ContainsFunc(p.subs, func(u subReview) bool { return u.hasLostGroupGrant }) {
		return false
	}
	p.s.extendWait(b, false)
	for _, u := range p.subs {
		if u.hasLostGroupGrant && u.to == subSuspended {
			c.suspended = append(c.suspended, u.sub)
		} else if u.hasLostGroupGrant {
			p.s.setParts(b, u.sub, u.toParts)
		}
	}
	p.s.suspend(b, c.suspended)
	return true
}

// limitReplay is permission.Policy.LimitReplay for the requests of a replay subscription. refusal is "" unless nothing is left.
func (x *subject) limitReplay(filter, replay permission.Request, parts Parts, answers permission.Answers) (_ Parts, refusal string) {
	start, _, _ := topic.CutReplay(replay.Name)
	qos, _ := filter.Options.Unpack()
	u := permission.Subscription{Filter: filter.Name, QoS: qos, Parts: parts, Whole: !x.mayHideTopics()}
	parts, missingRule := x.policy.LimitReplay(x.who, u, start, answers)
	if missingRule != "" {
		return "", "a group allows the topic, but its history needs the rule: allow subscribe " + clipName(missingRule)
	}
	return parts, ""
}
