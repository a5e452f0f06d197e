package cluster

import (
	"maps"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// homeWill is a copy of a will, which this node publishes if the client's home node fails.
type homeWill struct {
	w     engine.StoredWill
	at    int64        // when it is due, on Registry.clock; 0 while its client is connected
	fence engine.Fence // of the session
	home  unique.Handle[incarnation]
	// unreported says that the client was connected when its node went down, and that this is still to be reported.
	unreported bool
}

// newWill returns the will in p, or nil. Its deadline comes from another node's clock, so it is limited to the delay.
func (r *Registry) newWill(p engine.Presence, f engine.Fence, home unique.Handle[incarnation]) *homeWill {
	if p.Will == nil {
		return nil
	}
	w := &homeWill{w: *p.Will, fence: f, home: home}
	if p.WillAt != 0 {
		delay := int64(p.Will.Delay) * int64(time.Second)
		w.at = r.clock.Past(p.WillAt-delay, r.instant()) + delay
	}
	return w
}

// scheduleWill makes this node responsible for publishing a will when it is due. The caller holds sh.mu.
func (r *Registry) scheduleWill(sh *homeShard, clientID string, w *homeWill) {
	next := w.at
	if w.at == 0 {
		next, w.unreported = r.instant(), true
		w.at = next + int64(w.w.Delay)*int64(time.Second)
	}
	if sh.wills == nil {
		sh.wills = map[string]*homeWill{}
	}
	sh.wills[clientID] = w
	if due := sh.due.Load(); due == 0 || next < due {
		sh.due.Store(max(next, 1))
	}
	wake(r.scheduled)
}

// willInterval is the time between two rounds of willLoop while a will is scheduled or a replicated home is down.
const willInterval = 100 * time.Millisecond

// willLoop publishes wills when they are due, and periodically forgets the clients of removed nodes.
func (r *Registry) willLoop() {
	checked := r.now()
	replicated := map[string]bool{}
	for {
		v := r.view.Load()
		busy := r.publishDueWills()
		// Clients wait for a replicated home without a limit, so the end of one must be noticed at once.
		before := len(replicated)
		maps.DeleteFunc(replicated, func(id string, _ bool) bool { return !r.o.Home(id).Replicated() })
		if now := r.now(); len(replicated) < before || now.Sub(checked) >= memberCheckInterval {
			checked = now
			r.forgetRemovedNodes()
		}
		for _, id := range r.o.Members() {
			if _, up := v.up[id]; r.o.Home(id).Replicated() {
				replicated[id], busy = true, busy || !up
			}
		}
		if !busy {
			var check <-chan time.Time
			if v.epoch > 0 {
				check = time.After(memberCheckInterval)
			}
			select {
			case <-r.ctx.Done():
			case <-r.scheduled:
			case <-v.superseded:
			case <-check:
			}
		}
		select {
		case <-r.ctx.Done():
			return
		case <-time.After(willInterval):
		}
	}
}

// willClaimWait is how long a due will is postponed while its client has an unsettled claim.
const willClaimWait = 500 * time.Millisecond

// publishDueWills reports whether any will was scheduled.
func (r *Registry) publishDueWills() (scheduled bool) {
	count := 0
	for n := range r.shards {
		sh := &r.shards[n]
		due := sh.due.Load()
		if due == 0 {
			continue
		}
		scheduled = true
		now := r.instant()
		if due > now {
			continue
		}
		ready, disconnected := map[string]*homeWill{}, map[string]*homeWill{}
		next := int64(0)
		sh.mu.Lock()
		for id, w := range sh.wills {
			claimed := sh.claims[id] != nil
			if w.at <= now && claimed {
				w.at = now + int64(willClaimWait)
			}
			if w.unreported && !claimed {
				w.unreported, disconnected[id] = false, w
			}
			if w.at <= now {
				ready[id] = w
				delete(sh.wills, id)
				continue
			}
			at := w.at
			if w.unreported {
				at = min(at, now+int64(willClaimWait))
			}
			if next == 0 || at < next {
				next = at
			}
		}
		sh.due.Store(next)
		sh.mu.Unlock()
		for id, w := range disconnected {
			r.o.Sessions.ReportDisconnected(id, w.fence, w.w)
		}
		for id, w := range ready {
			r.o.Sessions.PublishWill(id, w.w)
			r.stats.published.Add(1)
			count++
		}
	}
	if count > 0 {
		r.log.Info("published wills for clients of failed nodes", "wills", count)
	}
	return scheduled
}
