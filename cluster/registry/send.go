package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// An outbox queues the claims and reports for one node. Each of the two has one call in flight at a time, which carries
// whatever has accumulated. Reports are retried until the node acknowledges them.
type outbox struct {
	r    *Registry
	node string
	stop context.CancelFunc // ends its goroutines

	mu      sync.Mutex
	reports map[reportKey]Report // guarded by mu: only the latest of each class for a client
	resync  bool                 // guarded by mu: reports were dropped, so the node must pull again
	epoch   uint64               // guarded by mu: the epoch of the last reroute
	claims  []*pendingClaim      // guarded by mu
	changed chan struct{}        // guarded by mu: closed and replaced when reports are removed

	wakeReports, wakeClaims chan struct{} // wake sendReports and sendClaims
}

// reportKey identifies the reports that replace each other in an outbox.
type reportKey struct {
	clientID string
	class    byte
}

func keyOf(p Report) reportKey {
	switch p.Kind {
	case ReportConnecting:
		return reportKey{p.ClientID, 'c'}
	case ReportAbandoned:
		return reportKey{p.ClientID, 'l'}
	case ReportRelocated:
		return reportKey{p.ClientID, 'o'}
	case OrderDiscard:
		return reportKey{p.ClientID, 'd'}
	case OrderPublishWill, OrderDropWill:
		return reportKey{p.ClientID, 'w'}
	}
	return reportKey{p.ClientID, 'h'}
}

// pendingClaim is a claim that is waiting for the owner's response.
type pendingClaim struct {
	c         Claim
	ctx       context.Context
	done      chan struct{}
	grant     Grant
	err       error
	answered  bool // guarded by outbox.mu
	abandoned bool // guarded by outbox.mu: the caller has stopped waiting
}

// outboxFor returns the outbox for a node, creating it on first use.
func (r *Registry) outboxFor(node string) *outbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.outboxes[node]
	if b == nil {
		b = &outbox{r: r, node: node, reports: map[reportKey]Report{}, wakeReports: make(chan struct{}, 1), wakeClaims: make(chan struct{}, 1), changed: make(chan struct{})}
		b.epoch = r.view.Load().epoch
		r.outboxes[node] = b
		ctx, stop := context.WithCancel(r.ctx)
		b.stop = stop
		if ctx.Err() == nil {
			r.background.Go(func() { b.sendReports(ctx.Done()) })
			r.background.Go(func() { b.sendClaims(ctx.Done()) })
		}
	}
	return b
}

// dropOutboxes ends the outboxes for removed nodes. Each adoption retires a home, so they would accumulate. An outbox stays until it
// has been rerouted for a view without its node. From then on, it has no report that another node needs, and put accepts none.
func (r *Registry) dropOutboxes(isRemoved func(node string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.view.Load()
	for node, b := range r.outboxes {
		b.mu.Lock()
		rerouted := b.epoch == v.epoch
		b.mu.Unlock()
		if _, up := v.up[node]; !up && rerouted && node != r.o.Self && isRemoved(node) {
			b.stop()
			delete(r.outboxes, node)
		}
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// put queues a report, unless one with a higher fence is queued. It returns false if the caller chose this node in an
// epoch that has ended. Queuing the report then could deliver it after newer ones.
func (b *outbox) put(p Report, epoch uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if epoch < b.epoch {
		return false
	}
	k := keyOf(p)
	if was, exists := b.reports[k]; exists && (p.Fence.Before(was.Fence) || p.Fence == was.Fence && was.Kind == ReportEnded) {
		return true // an ended session cannot return with the same fence
	} else if !exists && len(b.reports) >= maxOutbox {
		b.r.stats.overflows.Add(1)
		b.r.log.Warn("registry outbox overflowed: the node will pull all sessions again", "id", b.node, "reports", len(b.reports))
		clear(b.reports)
		b.notify()
		b.resync = true
	}
	b.reports[k] = p
	wake(b.wakeReports)
	return true
}

// await waits until a report has left the outbox, and reports whether it has. If ctx ends first, the report is
// withdrawn.
func (b *outbox) await(ctx context.Context, p Report) bool {
	for k := keyOf(p); ; {
		b.mu.Lock()
		waits, changed := b.reports[k] == p, b.changed
		if waits && ctx.Err() != nil {
			delete(b.reports, k)
		}
		b.mu.Unlock()
		if !waits || ctx.Err() != nil {
			return !waits
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// reroute adapts the outbox to a new view. It returns the reports that must be sent again, possibly to another node,
// and drops those that are obsolete.
func (b *outbox) reroute(v *homeView) (out []Report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.epoch = v.epoch
	_, up := v.up[b.node]
	b.notify()
	for k, p := range b.reports {
		switch p.Kind {
		case ReportConnecting: // Announce sends it again
		case ReportPresent: // a new backup owner pulls it; resending could overtake the session's end
			if v.up[b.r.o.Self].Boot == b.r.o.Boot && v.backupOwner(shardOf(p.ClientID), b.r.o.Self) == b.node {
				continue
			}
		case ReportEnded, ReportAbandoned, ReportRelocated:
			out = append(out, p)
		default:
			if up {
				continue
			}
		}
		delete(b.reports, k)
	}
	b.resync = b.resync && up
	return out
}

// notify wakes the callers of await. The caller holds b.mu.
func (b *outbox) notify() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// clear drops all queued reports.
func (b *outbox) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.reports)
	b.notify()
	b.resync, b.epoch = false, 0
}

func (b *outbox) pending() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.reports)
}

// nextBatch returns the reports for the next call, without removing them.
func (b *outbox) nextBatch() (batch map[reportKey]Report, resync bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch = make(map[reportKey]Report, min(len(b.reports), ReportsPerCall))
	bytes := 0
	for k, p := range b.reports {
		if len(batch) == ReportsPerCall || bytes > bytesPerCall {
			break
		}
		batch[k] = p
		bytes += willSize(p.Presence.Will)
	}
	return batch, b.resync
}

// acknowledge removes delivered reports, except those that were replaced in the meantime.
func (b *outbox) acknowledge(batch map[reportKey]Report, resync bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k, p := range batch {
		if b.reports[k] == p {
			delete(b.reports, k)
		}
	}
	b.resync = b.resync && !resync
	b.notify()
	if len(b.reports) == 0 && !b.resync {
		b.reports = map[reportKey]Report{} // release the memory of a large map
		return
	}
	wake(b.wakeReports)
}

func (b *outbox) sendReports(stopped <-chan struct{}) {
	r := b.r
	for {
		select {
		case <-stopped:
			return
		case <-b.wakeReports:
		}
		batch, resync := b.nextBatch()
		if len(batch) == 0 && !resync {
			continue
		}
		list := make([]Report, 0, len(batch))
		for _, p := range batch {
			list = append(list, p)
		}
		if b.node == r.o.Self {
			for _, p := range list {
				r.applyOrder(p)
			}
			b.acknowledge(batch, resync)
			continue
		}
		v := r.view.Load()
		err := errNotUp
		if _, up := v.up[b.node]; up {
			ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
			err = r.o.Calls.Report(ctx, b.node, v.epoch, resync, list)
			cancel()
		}
		if err == nil {
			r.stats.reportsSent.Add(int64(len(list)))
			b.acknowledge(batch, resync)
			continue
		}
		r.stats.failedCalls.Add(1)
		r.log.Debug("cannot deliver registry reports", "id", b.node, "err", err)
		select {
		case <-stopped:
			return
		case <-time.After(retryPause):
		}
		wake(b.wakeReports)
	}
}

// claim sends a claim to this outbox's node, which owns the shard in v. It stops waiting if the owner changes.
func (b *outbox) claim(ctx context.Context, v *homeView, c Claim) (Grant, error) {
	w := &pendingClaim{c: c, ctx: ctx, done: make(chan struct{})}
	b.mu.Lock()
	b.claims = append(b.claims, w)
	b.mu.Unlock()
	wake(b.wakeClaims)
	for asked := true; asked; {
		select {
		case <-w.done:
			return w.grant, w.err
		case <-ctx.Done():
			asked = false
		case <-b.r.ctx.Done():
			asked = false
		case <-v.superseded:
			v = b.r.view.Load()
			asked = v.owner(shardOf(c.ClientID)) == b.node
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.answered {
		return w.grant, w.err
	}
	w.abandoned = true
	return Grant{}, cmp.Or(errors.Join(ctx.Err(), b.r.ctx.Err()), errNotOwner)
}

func (b *outbox) sendClaims(stopped <-chan struct{}) {
	r := b.r
	for {
		select {
		case <-stopped:
			return
		case <-b.wakeClaims:
		}
		b.mu.Lock()
		batch := b.claims[:min(len(b.claims), ClaimsPerCall)]
		if b.claims = b.claims[len(batch):]; len(b.claims) > 0 {
			wake(b.wakeClaims)
		} else {
			b.claims = nil
		}
		b.mu.Unlock()
		live := make([]*pendingClaim, 0, len(batch))
		claims := make([]Claim, 0, len(batch))
		for _, w := range batch {
			if w.ctx.Err() == nil {
				live, claims = append(live, w), append(claims, w.c)
			}
		}
		if len(live) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
		grants, err := r.o.Calls.Claim(ctx, b.node, r.view.Load().epoch, claims)
		cancel()
		if err == nil && len(grants) != len(claims) {
			err = fmt.Errorf("the owner returned %d results for %d claims", len(grants), len(claims))
		}
		if err != nil {
			r.stats.failedCalls.Add(1)
		}
		for i, w := range live {
			b.mu.Lock()
			w.err = err
			if err == nil {
				w.grant = grants[i]
			}
			w.answered = true
			orphaned := w.abandoned && w.grant.State == Granted
			close(w.done)
			b.mu.Unlock()
			if orphaned {
				r.sendReport(Report{Kind: ReportAbandoned, ClientID: w.c.ClientID, Fence: w.grant.Fence})
			}
		}
	}
}
