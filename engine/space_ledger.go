package engine

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A ledger records who has put how much into a pool that belongs to no session: retained messages, delayed messages or replays.
// Its lock is a leaf.
type ledger struct {
	refusedAt, reportedAt atomic.Int64 // see notePoolLimit

	mu       sync.Mutex
	total    amount
	groups   map[string]*amount
	accounts map[owner]*account
}

// An owner is a client, with its group as far as that is known at the time.
type owner struct{ group, clientID string }

type account struct {
	amount
	topic string // of its first message, for finding its mountpoint
}

// An amount is a number of items and the size of their content.
type amount struct{ n, bytes int64 }

func amountOf(m *Message) amount { return amount{1, int64(message.Size(m))} }

func (a amount) plus(b amount) amount { return amount{a.n + b.n, a.bytes + b.bytes} }
func (a amount) negated() amount      { return amount{-a.n, -a.bytes} }

// disk and memory return the real size of that many messages.
func (a amount) disk() int64   { return a.bytes + a.n*sizeMessage }
func (a amount) memory() int64 { return a.bytes + a.n*queue.DeliveryOverhead }

// add adds x, which may be negative, to an account.
func (l *ledger) add(o owner, topic string, x amount) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.accounts == nil {
		l.accounts, l.groups = map[owner]*account{}, map[string]*amount{}
	}
	l.total = l.total.plus(x)
	a := l.accounts[o]
	if a == nil {
		a = &account{topic: topic}
		l.accounts[o] = a
	}
	if a.amount = a.plus(x); a.amount == (amount{}) {
		delete(l.accounts, o)
	}
	g := l.groups[o.group]
	if g == nil {
		g = new(amount)
		l.groups[o.group] = g
	}
	if *g = g.plus(x); *g == (amount{}) {
		delete(l.groups, o.group)
	}
}

// of returns the content of the pool, and the parts that belong to the group of o and to o.
func (l *ledger) of(o owner) (total, group, own amount) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.accounts[o]; a != nil {
		own = a.amount
	}
	if g := l.groups[o.group]; g != nil {
		group = *g
	}
	return l.total, group, own
}

// each calls f for all accounts, with the ledger locked.
func (l *ledger) each(f func(owner, account)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for o, a := range l.accounts {
		f(o, *a)
	}
}

// admits reports whether o may add to a pool with the given limits, of which 0 means none. A tenant gets at most a quarter.
func (l *ledger) admits(o owner, limit amount) bool {
	total, group, own := l.of(o)
	if o.group == "" {
		group = amount{}
	}
	within := func(limit, total, group, own int64) bool {
		return limit == 0 || fair.Admits(limit, total, group, own) && (tenantPrefixOf(o.group) == "" || 4*group < limit)
	}
	return within(limit.n, total.n, group.n, own.n) && within(limit.bytes, total.bytes, group.bytes, own.bytes)
}

// tenantPrefixOf returns the part of a topic or mountpoint that names its tenant, or "".
func tenantPrefixOf(name string) string {
	if rest, ok := strings.CutPrefix(name, topic.TenantPrefix); ok {
		if i := strings.IndexByte(rest, '/'); i >= 0 {
			return name[:len(topic.TenantPrefix)+i+1]
		}
	}
	return ""
}

// ownerOf returns the owner of a retained message.
func ownerOf(m *Message) owner { return owner{tenantPrefixOf(m.Topic), m.From} }
