package load

import (
	"strings"
	"sync"
	"time"
)

// Drain stops the publishers, and records a violation unless all their messages are acknowledged in time. running counts
// the calls of [Publisher.Run].
func (l *Ledger) Drain(publishers []*Publisher, running *sync.WaitGroup) {
	for _, p := range publishers {
		p.Drain()
	}
	done := make(chan struct{})
	go func() {
		running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(Timeout):
		l.Broken("publications are not acknowledged after the last fault")
	}
}

// AwaitDeliveries waits until each audience has the messages that were acknowledged and due at t, and records those that
// are still missing at the deadline as lost. The time starts again whenever one of them arrives, so a backlog that drains slowly on a
// busy machine is not mistaken for a loss.
func (l *Ledger) AwaitDeliveries(audiences []*Audience, t, deadline time.Time) {
	timeout := time.Until(deadline)
	for _, a := range audiences {
		texts, count := l.MissingAt(a, 5, t)
		for count > 0 && time.Now().Before(deadline) {
			time.Sleep(10 * time.Millisecond)
			before := count
			texts, count = l.MissingAt(a, 5, t)
			if count < before {
				deadline = time.Now().Add(timeout)
			}
		}
		if count > 0 {
			l.mu.Lock()
			l.faults.Lost += count
			l.breach("%s: %d acknowledged messages are lost: %s", a.Name, count, strings.Join(texts, ", "))
			l.mu.Unlock()
		}
	}
}
