package engine

import (
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// lostConnections are the clients that were connected when the previous process crashed, or when a node was lost, until
// they are reported.
type lostConnections struct {
	e          *Engine
	unreported atomic.Bool  // ReportLostConnections has work to do
	pending    atomic.Int64 // connections that are queued or being reported
	lateLog    loglimit.Limiter

	mu      sync.Mutex                 // only the store's mutex and leaf locks may be taken under it
	queue   []*lostConnection          // connections that no worker has taken yet
	workers int                        // goroutines that take from queue
	records map[uint64]*StoredSession  // the stored records of all connections, offers and waiting wills, by number
	offers  map[string]*lostConnection // by token; see guest_will.go
}

type lostConnection struct {
	client ClientInfo
	fence  Fence
	willOf *Session       // if set, there is nothing to report, and only the held will of this session is to be released
	record *StoredSession // nil for a persistent session, which has its own will
	token  string         // set once a guest has offered the record to its host

	started  atomic.Bool // a worker has taken it
	finished atomic.Bool // lostConnections.finish has been called
}

// add registers a lost connection or an offer. l.mu is held, or the engine is being restored.
func (l *lostConnections) add(lost *lostConnection) {
	if x := lost.record; x != nil {
		l.addRecord(x)
		if x.isOffer() {
			l.offers[x.Arrival.Token] = lost
			return
		}
	}
	l.e.cluster.addLost(lost)
	l.queue = append(l.queue, lost)
	l.pending.Add(1)
	l.unreported.Store(true)
}

// addRecord makes Rewrite keep the record x. l.mu is held, or the engine is being restored.
func (l *lostConnections) addRecord(x *StoredSession) {
	if l.records == nil {
		l.records, l.offers = map[uint64]*StoredSession{}, map[string]*lostConnection{}
	}
	l.records[x.Number] = x
}

// addRestored notes the connection of a restored record or persistent session.
func (l *lostConnections) addRestored(b *Batch, x *StoredSession) {
	e := l.e
	lost := &lostConnection{fence: x.Fence, client: ClientInfo{
		ClientID: x.ClientID, Username: x.Username, HasUsername: x.HasUsername, CleanStart: x.CleanStart, Zone: x.Zone,
	}}
	if x.Will != nil && x.Will.Author != nil {
		lost.client = *x.Will.Author
	}
	e.sessions.mu.Lock()
	lost.client.Connection = e.sessions.number(x.Fence, b.wall())
	e.sessions.mu.Unlock()
	if x.isConnRecord() {
		lost.record = x
		e.durable.live.Add(sizeSession)
	}
	l.add(lost)
}

// rewrite is StoreClient.Rewrite for the records that are still to be reported.
func (l *lostConnections) rewrite() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, x := range l.records {
		l.e.durable.store.PutSession(number, x)
	}
}

// ReportLostConnections calls the ClientDisconnected hooks, with ReasonNodeDown, for the clients that were connected
// when the previous process crashed, and publishes the wills of those that had no persistent session.
//
// Call it after adding hooks and authorizers and before accepting connections, so that these events precede those of
// clients that reconnect. Otherwise Run or Advance calls it. Each connection is reported once. In a cluster it works in
// the background, and a client that returns has its connection reported first.
func (e *Engine) ReportLostConnections() {
	l := &e.lostConns
	if !l.unreported.Load() || !l.unreported.Swap(false) {
		return
	}
	if e.homes.registry() != nil || e.guest != nil {
		l.startReports()
		return
	}
	l.mu.Lock()
	queue := l.queue
	l.queue = nil
	l.mu.Unlock()
	for _, lost := range queue {
		l.finish(lost, true)
	}
}

// finish reports a lost connection if report is set, and removes its record. The result is closed when
// that is done, which is later if the will has to wait. Only the first call has an effect.
func (l *lostConnections) finish(lost *lostConnection, report bool) <-chan struct{} {
	e := l.e
	done := make(chan struct{})
	if e.halted.Load() || lost.finished.Swap(true) {
		close(done)
		return done
	}
	x := lost.record
	finish := func() {
		if x != nil {
			l.endRecord(x)
		}
		e.cluster.endLost(lost)
		l.pending.Add(-1)
		close(done)
	}
	switch {
	case lost.willOf != nil:
		e.endHold(lost.willOf, report)
		finish()
	case !report && lost.token == "" && x != nil && x.Will != nil:
		e.dropLateWill(x.ClientID)
		finish()
	case !report || x != nil && x.Will == nil && !x.Connected:
		finish()
	case x == nil || x.Will == nil:
		e.reportNodeDown(lost.client)
		finish()
	case e.closing.Load(): // lookups fail now, so leave the will to the next start
	default:
		b := e.borrowBatch()
		defer b.release()
		w := restoredWill(x.Will)
		w.clientID, w.connection, w.record, w.endRecord = x.ClientID, lost.client.Connection, x.Number, finish
		b.resumeWill(w)
		if x.Connected {
			e.reportNodeDown(lost.client)
		}
	}
	return done
}

// endRecordLocked removes the record of a lost connection, an offer or a waiting will. lostConnections.mu is held.
func (l *lostConnections) endRecordLocked(x *StoredSession) {
	e := l.e
	delete(l.records, x.Number)
	e.durable.live.Add(-sizeSession)
	if at := e.durable.store.EndSession(x.Number); x.Will != nil && e.replicated.Load() {
		e.durable.store.Want(at) // a will that a hook has consumed leaves no receipt
	}
}

// dropLateWill counts a will that would follow the messages of its client's next connection.
func (e *Engine) dropLateWill(clientID string) {
	e.count(MessagesDropped)
	if suppressed, ok := mayLog(&e.lostConns.lateLog, e.time()); ok {
		e.log.Warn("will dropped: its client has connected again while the will's node was unavailable", "clientid", clientID, loglimit.Key, suppressed)
	}
}

func (e *Engine) reportNodeDown(c ClientInfo) {
	if e.guest != nil { // a guest has no hooks
		e = e.guest.host
	}
	hooks := e.hooks.Load()
	for _, h := range hooks.happened {
		h(ClientEvent{Kind: ClientLeft, Client: ClientName{c.ClientID, c.Username, c.HasUsername}, Peer: c.Peer, Reason: ReasonNodeDown})
	}
	for _, h := range hooks.clientDisconnected {
		h(c, ReasonNodeDown)
	}
}

// endRecord is endRecordLocked for a caller that holds no lock.
func (l *lostConnections) endRecord(x *StoredSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endRecordLocked(x)
}

// isOffer reports whether the connection record x still belongs to a guest.
func (x *StoredSession) isOffer() bool { return x.Arrival != nil && !x.Arrival.Sure }
