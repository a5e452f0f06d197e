package engine

import "sync/atomic"

// Stat is the current value of a gauge and its maximum since the engine was created.
type Stat struct {
	Count, Max int64
}

// Stats is a snapshot of all gauges.
type Stats struct {
	Connections         Stat // connected clients
	Sessions            Stat
	SessionsPersistent  Stat // sessions of clients that connected without clean start
	Topics              Stat // distinct topic filters
	Subscribers         Stat // equal to Subscriptions on a single node
	Subscriptions       Stat // pairs of session and filter
	SubscriptionsShared Stat // shared subscriptions among them
	Routes              Stat // entries in the route table
	Retained            Stat
	Delayed             Stat // messages that wait for later publication
}

// gauge holds a value and its maximum.
type gauge struct {
	count, max atomic.Int64
}

func (g *gauge) set(n int64) {
	g.count.Store(n)
	g.raiseMax(n)
}

func (g *gauge) add(d int64) { g.raiseMax(g.count.Add(d)) }

func (g *gauge) raiseMax(n int64) {
	for {
		m := g.max.Load()
		if n <= m || g.max.CompareAndSwap(m, n) {
			return
		}
	}
}

func (g *gauge) read() Stat {
	n := g.count.Load()
	return Stat{n, max(n, g.max.Load())}
}

// StoreStats returns the store's statistics and why it cannot commit. Without a store, Durability is "memory".
func (e *Engine) StoreStats() (StoreStats, error) {
	store := e.durable.store
	if store == nil {
		return StoreStats{Durability: "memory"}, nil
	}
	st := store.Stats()
	st.Live = e.usedDisk()
	if err := e.durable.holdCause(); err != nil {
		return st, err
	}
	return st, store.Err()
}

// gauges holds the values of Stats. They are updated on every change, so reading them is cheap.
type gauges struct {
	connections, sessions, persistent, topics, subscriptions, shared, routes, retained gauge
}

// Stats returns a snapshot of all gauges.
func (e *Engine) Stats() Stats {
	g := &e.gauges
	delayed := e.delayed.status()
	return Stats{
		Connections: g.connections.read(), Sessions: g.sessions.read(), SessionsPersistent: g.persistent.read(),
		Topics: g.topics.read(), Subscribers: g.subscriptions.read(), Subscriptions: g.subscriptions.read(),
		SubscriptionsShared: g.shared.read(), Routes: g.routes.read(), Retained: g.retained.read(), Delayed: Stat{int64(delayed.waiting), int64(delayed.most)},
	}
}
