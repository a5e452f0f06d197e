package registry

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
	// published says that the will is on its way to the other nodes. Claims wait for a will from when it is due until it has arrived.
	published bool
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
		busy := r.publishDueWills(func(int) bool { return true })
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

// publishDueWills publishes the due wills of the selected shards, and reports whether any will was scheduled in them. When it returns,
// a concurrent call has also published the wills that it had taken from those shards.
func (r *Registry) publishDueWills(isSelected func(shard int) bool) (scheduled bool) {
	count := 0
	for n := range r.shards {
		if sh := &r.shards[n]; sh.due.Load() != 0 && isSelected(n) {
			scheduled = true
			count += r.publishWillsOf(sh)
		}
	}
	if count > 0 {
		r.log.Info("published wills for clients of failed nodes", "wills", count)
	}
	return scheduled
}

// publishWillsOf publishes the due wills of one shard, and returns their number.
func (r *Registry) publishWillsOf(sh *homeShard) int {
	r.publishMu.Lock()
	defer r.publishMu.Unlock()
	now := r.instant()
	if sh.due.Load() > now {
		return 0
	}
	disconnected, ready, published := sh.takeDueWills(now)
	for id, w := range disconnected {
		r.o.Sessions.ReportDisconnected(id, w.fence, w.w)
	}
	for id, w := range ready {
		r.o.Sessions.PublishWill(id, w.w)
		r.stats.published.Add(1)
	}
	maps.DeleteFunc(published, func(id string, _ *homeWill) bool { return r.o.Sessions.IsForwardingFor(id) })
	sh.mu.Lock()
	defer sh.mu.Unlock()
	maps.DeleteFunc(sh.wills, func(id string, w *homeWill) bool { return published[id] == w })
	return len(ready)
}

// takeDueWills returns the wills whose connection is to be reported as ended, those to publish, and all that count as published then.
// A will waits for a claim that was granted before it was due, because the home may have published it for that claim.
func (sh *homeShard) takeDueWills(now int64) (disconnected, ready, published map[string]*homeWill) {
	disconnected, ready, published = map[string]*homeWill{}, map[string]*homeWill{}, map[string]*homeWill{}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	next := int64(0)
	for id, w := range sh.wills {
		if sh.claims[id] == nil {
			if w.unreported {
				w.unreported, disconnected[id] = false, w
			}
			if w.at <= now && !w.published {
				w.published, ready[id] = true, w
			}
		}
		if w.published {
			published[id] = w
		}
		at := max(w.at, 1)
		if w.unreported {
			at = min(at, now)
		}
		if next == 0 || at < next {
			next = at
		}
	}
	sh.due.Store(next)
	return disconnected, ready, published
}
