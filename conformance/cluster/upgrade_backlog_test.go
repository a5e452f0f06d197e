//go:build linux && integration

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// The listener whose clients have a mountpoint of their own.
const mountedPort, mountpoint = "1884", "site/%u/"

// backlog is an offline session with a mountpoint, whose queue is on disk.
type backlog struct {
	r    *lossRun
	id   string // also the username
	sent int
}

// newBacklog creates the session on n, and queues messages until it has pages.
func (r *lossRun) newBacklog(t *testing.T, n *node) *backlog {
	t.Helper()
	r.probes++
	b := &backlog{r: r, id: fmt.Sprint("backlog-", r.probes)}
	c, _, err := b.connect(n)
	r.must(t, err)
	r.must(t, errors.Join(subscribe(c, "#", 1), c.Bye()))
	r.must(t, b.publish(n, 40)) // 640 KB, which exceeds store.queue_memory
	r.must(t, r.poll(n.Name+" has page files", restoreWithin, func() (bool, string) {
		size, err := n.metric("lacewing_store_page_live_bytes")
		return size >= 300_000, fmt.Sprint(size, err)
	}))
	return b
}

// connect connects the client to n. It receives one message at a time, so that the rest of its queue stays on disk.
func (b *backlog) connect(n *node) (c *load.Conn, present bool, err error) {
	err = b.r.poll(b.id+" is connected", restoreWithin, func() (bool, string) {
		c, present, err = load.Connect(n.IP+":"+mountedPort, 5, load.Hello{ID: b.id, Login: load.Login{User: b.id, Password: "unchecked"}, Window: 1})
		return err == nil, fmt.Sprint(err)
	})
	return c, present, err
}

func (b *backlog) payload(i int) string { return strings.Repeat(fmt.Sprintf("%15d,", i), 1000) }

// publish queues more messages through n, from a client without a mountpoint.
func (b *backlog) publish(n *node, count int) error {
	c, err := b.r.admit(n, load.Hello{ID: b.id + "-publisher", Clean: true})
	if err != nil {
		return err
	}
	for ; count > 0 && err == nil; count-- {
		err = c.Publish("site/"+b.id+"/queue", b.payload(b.sent), false)
		b.sent++
	}
	return errors.Join(err, c.Bye())
}

// resume connects the client to n, and expects its session.
func (b *backlog) resume(n *node) (*load.Conn, error) {
	c, present, err := b.connect(n)
	if err == nil && !present {
		return nil, errors.Join(fmt.Errorf("G9: %s: the session is gone", b.id), c.Close())
	}
	return c, err
}

// check publishes one more message, and expects the whole queue on n, in order and without the mountpoint.
func (b *backlog) check(n *node) error {
	c, err := b.resume(n)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(b.r.ctx, restoreWithin)
	defer cancel()
	for i, queued := 0, b.sent; i <= queued; i++ {
		if i == queued { // the subscription has survived too
			if err := b.publish(n, 1); err != nil {
				return err
			}
		}
		p, err := c.Await(ctx)
		if err != nil {
			return fmt.Errorf("G1: %s: message %d of %d: %w", b.id, i, b.sent, err)
		}
		if p.Type != wire.TypePublish || p.Topic != "queue" || p.Payload != b.payload(i) {
			return fmt.Errorf("G1: %s: got %.16q on %q, want message %d on \"queue\"", b.id, p.Payload, p.Topic, i)
		}
		if err := c.Acknowledge(p); err != nil {
			return err
		}
	}
	return c.Bye()
}

// stopDuringLoan moves a new backlog from lender to borrower, and stops n, which is one of them, while the pages are borrowed.
// A borrower copies them after a second, so a busy machine may need several attempts, each of which leaves a backlog.
func (r *lossRun) stopDuringLoan(t *testing.T, n, lender, borrower *node) (all []*backlog) {
	t.Helper()
	for range 5 {
		b := r.newBacklog(t, lender)
		all = append(all, b)
		c, err := b.resume(borrower)
		r.must(t, err)
		_, err = c.Want(wire.TypePublish) // the records of the pages precede or closely follow the first message
		r.must(t, errors.Join(err, c.Drop()))
		if !r.hasPages(t, borrower, "borrowed") {
			continue
		}
		r.must(t, n.stop())
		// A lender's graceful shutdown waits for the copy, but the loan of a borrower must outlast it.
		if n == lender || r.hasPages(t, lender, "lent") {
			return all
		}
		r.must(t, n.start())
		r.must(t, r.awaitRestored())
	}
	t.Fatalf("the loan of %s to %s always ended before %s was stopped", lender.Name, borrower.Name, n.Name)
	return nil
}

// hasPages reports whether n has pages that are "borrowed" or "lent".
func (r *lossRun) hasPages(t *testing.T, n *node, kind string) bool {
	t.Helper()
	pages, err := n.metric("lacewing_store_pages_" + kind)
	r.must(t, err)
	t.Logf("%s has %s %v pages", n.Name, kind, pages)
	return pages > 0
}

// awaitReaders waits until the stream has messages, and every node serves a reader of it.
func (r *lossRun) awaitReaders() error {
	return r.poll("the stream has messages and readers", restoreWithin, func() (bool, string) {
		var messages, readers []float64
		for _, n := range r.nodes {
			m, _ := n.metric("lacewing_stream_messages") // only the stream's home has it
			x, _ := n.metric("lacewing_stream_readers")
			messages, readers = append(messages, m), append(readers, x)
		}
		return slices.Max(messages) > 0 && slices.Min(readers) > 0, fmt.Sprint(messages, readers)
	})
}
