package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// outbox is what is on its way to one node: claims in calls one after the other, each with what has come meanwhile, and reports until
// they are taken.
type outbox struct {
	r    *Registry
	node string

	mu      sync.Mutex
	reports map[reportKey]HomeReport // guarded by mu: the last one for a client
	resync  bool                     // guarded by mu: reports were lost
	epoch   uint64                   // guarded by mu: that it was last looked through for
	claims  []*pendingClaim          // guarded by mu
	changed chan struct{}            // guarded by mu: closed when reports were taken

	wakeReports, wakeClaims chan struct{} // wake the two senders
}

// reportKey tells apart what does not supersede each other.
type reportKey struct {
	clientID string
	class    byte
}

func keyOf(p HomeReport) reportKey {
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

// pendingClaim is a claim that waits for its answer.
type pendingClaim struct {
	c         HomeClaim
	ctx       context.Context
	done      chan struct{}
	grant     HomeGrant
	err       error
	answered  bool // guarded by homeBox.mu: it was answered
	abandoned bool // guarded by homeBox.mu: nobody waits for it any more
}

// outboxFor gives the box of a node.
func (r *Registry) outboxFor(node string) *outbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.outboxes[node]
	if b == nil {
		b = &outbox{r: r, node: node, reports: map[reportKey]HomeReport{}, wakeReports: make(chan struct{}, 1), wakeClaims: make(chan struct{}, 1), changed: make(chan struct{})}
		b.epoch = r.view.Load().epoch
		r.outboxes[node] = b
		if r.ctx.Err() == nil {
			r.background.Go(b.sendReports)
			r.background.Go(b.sendClaims)
		}
	}
	return b
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // it is awake
	}
}

// put adds a report. What a later claim has brought stays. It reports false when the node was chosen by marks of an epoch that is over: a
// report that stayed here could go out again after later ones.
func (b *outbox) put(p HomeReport, epoch uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if epoch < b.epoch {
		return false
	}
	k := keyOf(p)
	if was, exists := b.reports[k]; exists && (p.Fence.Before(was.Fence) || p.Fence == was.Fence && was.Kind == ReportEnded) {
		return true // what has ended does not begin again with the same fence
	} else if !exists && len(b.reports) >= maxOutbox {
		b.r.stats.overflows.Add(1)
		b.r.log.Warn("too many reports wait for a node: it asks for everything instead", "id", b.node, "reports", len(b.reports))
		clear(b.reports)
		b.notify()
		b.resync = true
	}
	b.reports[k] = p
	wake(b.wakeReports)
	return true
}

// await waits until a report was taken, or is not to be sent any more; else, when ctx ends, it is taken back.
func (b *outbox) await(ctx context.Context, p HomeReport) bool {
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

// reroute takes out what may have to go elsewhere under a view, and drops what a node that is down would be told.
func (b *outbox) reroute(v *homeView) (out []HomeReport) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.epoch = v.epoch
	_, up := v.up[b.node]
	b.notify()
	for k, p := range b.reports {
		switch p.Kind {
		case ReportConnecting: // who waits for it says it again
		case ReportPresent: // another keeper asks for it; said again, it could come after the end of the session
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

// notify wakes who awaits a report. b.mu is held.
func (b *outbox) notify() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// clear forgets all reports.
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

// nextBatch is what goes with the next call.
func (b *outbox) nextBatch() (batch map[reportKey]HomeReport, resync bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch = make(map[reportKey]HomeReport, min(len(b.reports), reportsPerCall))
	bytes := 0
	for k, p := range b.reports {
		if len(batch) == reportsPerCall || bytes > bytesPerCall {
			break
		}
		batch[k] = p
		bytes += willSize(p.Presence.Will)
	}
	return batch, b.resync
}

// acknowledge forgets reports, except those that a later one has superseded.
func (b *outbox) acknowledge(batch map[reportKey]HomeReport, resync bool) {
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
		b.reports = map[reportKey]HomeReport{} // one that was large stays so
		return
	}
	wake(b.wakeReports)
}

func (b *outbox) sendReports() {
	r := b.r
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-b.wakeReports:
		}
		batch, resync := b.nextBatch()
		if len(batch) == 0 && !resync {
			continue
		}
		list := make([]HomeReport, 0, len(batch))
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
			ctx, cancel := context.WithTimeout(r.ctx, registryCallTimeout)
			err = r.o.Calls.Report(ctx, b.node, v.epoch, resync, list)
			cancel()
		}
		if err == nil {
			r.stats.reportsSent.Add(int64(len(list)))
			b.acknowledge(batch, resync)
			continue
		}
		r.stats.failedCalls.Add(1)
		r.log.Debug("reports are not taken", "id", b.node, "err", err)
		select {
		case <-r.ctx.Done():
			return
		case <-time.After(retryPause):
		}
		wake(b.wakeReports)
	}
}

// claim has the node, which is the owner in v, asked for a client. It does not wait for its answer any more once another is.
func (b *outbox) claim(ctx context.Context, v *homeView, c HomeClaim) (HomeGrant, error) {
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
	return HomeGrant{}, cmp.Or(errors.Join(ctx.Err(), b.r.ctx.Err()), errNotOwner)
}

func (b *outbox) sendClaims() {
	r := b.r
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-b.wakeClaims:
		}
		b.mu.Lock()
		batch := b.claims[:min(len(b.claims), claimsPerCall)]
		if b.claims = b.claims[len(batch):]; len(b.claims) > 0 {
			wake(b.wakeClaims)
		} else {
			b.claims = nil
		}
		b.mu.Unlock()
		live := make([]*pendingClaim, 0, len(batch))
		claims := make([]HomeClaim, 0, len(batch))
		for _, w := range batch {
			if w.ctx.Err() == nil {
				live, claims = append(live, w), append(claims, w.c)
			}
		}
		if len(live) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(r.ctx, registryCallTimeout)
		grants, err := r.o.Calls.Claim(ctx, b.node, r.view.Load().epoch, claims)
		cancel()
		if err == nil && len(grants) != len(claims) {
			err = fmt.Errorf("%d answers to %d claims", len(grants), len(claims))
		}
		if err != nil {
			r.stats.failedCalls.Add(1)
		}
		for i, w := range live {
			b.mu.Lock()
			if w.err = err; err == nil {
				w.grant = grants[i]
			}
			w.answered = true
			orphaned := w.abandoned && w.grant.State == Granted
			close(w.done)
			b.mu.Unlock()
			if orphaned {
				r.sendReport(HomeReport{Kind: ReportAbandoned, ClientID: w.c.ClientID, Fence: w.grant.Fence})
			}
		}
	}
}
