package routesync

import (
	"errors"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// After either error, the link must be closed. Everything is retried on the next one.
var (
	ErrProtocol = errors.New("invalid packet in an exchange of routes")
	ErrRefused  = errors.New("the other node cannot store routes")
)

// Size limits of a request.
const (
	MaxRoutesPerRequest = 1000
	maxRequestBytes     = 64 << 10
)

// Conn is the connection of a Peer. Its methods must not take a lock.
type Conn interface {
	// IsGuest reports whether the other node has no publishers.
	IsGuest() bool
	// Activity returns a number that changes when the other node answers a ping or a message, and whether a burst is arriving.
	Activity(now int64) (responses int64, inBurst bool)
}

// Peer is the state of one link.
type Peer struct {
	Conn     Conn
	table    *Table
	id       string
	transfer transfer

	// Used only while sending.
	begun  bool
	lastID uint16

	// Guarded by Table.mu.
	requests []Request // unanswered, oldest first
	answered uint64
	known    uint64
	noticed  uint64 // the version of its last Notice
	up, late bool
}

// Status describes a Peer.
type Status struct {
	Up       bool   // it has all routes, except for the changes after Known
	Late     bool   // an answer is overdue
	Known    uint64 // the version that it has acknowledged
	Answered uint64 // how many requests it has answered
	Sent     int64  // how many routes the last transfer has sent
}

// Has reports whether the peer has all routes up to a version.
func (s Status) Has(version uint64) bool { return s.Up && s.Known >= version }

// Request says what the answer to a request means.
type Request struct {
	Tag     any  // returned in the Answer
	MayFail bool // a refusal does not end the link

	id       uint16
	probe    bool   // the request compares checksums
	chunk    bool   // the request ends a chunk of a transfer
	complete bool   // after a successful answer, the peer has all routes
	version  uint64 // the version that the answer acknowledges; 0 if more requests follow
	at       int64
}

// Answer says what follows from the answer to a request.
type Answer struct {
	Tag       any    // of the Request
	CameUp    bool   // the peer now has all routes
	Incorrect bool   // the copy of a peer that was up differs
	AskParts  []byte // a packet for the other node's [AnswerParts], or nil
}

// NewPeer returns the state for a link to the node with the given ID.
func (t *Table) NewPeer(id string, c Conn) *Peer {
	return &Peer{Conn: c, table: t, id: id}
}

// Open adds p to its table.
func (p *Peer) Open() {
	t := p.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers = append(slices.Clone(t.peers), p)
	delete(t.departed, p.id)
	t.updateKnown()
}

// Close removes p from its table.
func (p *Peer) Close() {
	t := p.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers = slices.DeleteFunc(slices.Clone(t.peers), func(o *Peer) bool { return o == p })
	p.up = false
	t.updateKnown()
}

// Status returns the current status.
func (p *Peer) Status() Status {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return Status{Up: p.up, Late: p.late, Known: p.known, Answered: p.answered, Sent: p.transfer.sent.Load()}
}

// HasBegun reports whether the first requests have been sent. It must be serialized with the methods that send.
func (p *Peer) HasBegun() bool { return p.begun }

func (p *Peer) isResponsive() bool { return p.up && !p.late }

func (p *Peer) isOverdue(now, wait int64) bool {
	return len(p.requests) > 0 && now-p.requests[0].at >= wait
}

// Ask passes reserved names to the peer, in order with the changes of routes. It sends.
func (p *Peer) Ask(node Node, names []string, r Request) { p.send(node, names, false, nil, r) }

// Expect records a request that the caller writes itself, and returns its identifier. It sends.
func (p *Peer) Expect(now int64, r Request) (id uint16) {
	p.lastID = max(p.lastID+1, 1) // 0 is not an identifier
	r.id, r.at = p.lastID, now
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.requests = append(p.requests, r)
	return r.id
}

// sendProbe asks the peer whether its copy of the routes has the checksum sum.
func (p *Peer) sendProbe(node Node, sum digest.Set, version uint64) {
	p.Ask(node, []string{linkproto.RoutesEqual(sum)}, Request{version: version, probe: true, complete: true})
}

// sendChanges sends changes in order. Consecutive changes of the same kind share a request.
func (p *Peer) sendChanges(node Node, changed []Change, version uint64) {
	for len(changed) > 0 {
		first, n := changed[0], 1
		for n < len(changed) && changed[n].Exists == first.Exists && changed[n].State == first.State {
			n++
		}
		names := slices.Grow(p.table.names[:0], n)
		for _, x := range changed[:n] {
			names = append(names, x.Name)
		}
		changed = changed[n:]
		var last Request
		if len(changed) == 0 {
			last.version = version
		}
		if _, isVolatile := first.State.(Notice); isVolatile {
			first.State = Notice(version - uint64(len(fromFirstAddition(changed))))
		}
		p.send(node, names, first.Exists, first.State, last)
	}
}

// fromFirstAddition skips the removals at the start of changed. No SUBACK depends on them.
func fromFirstAddition(changed []Change) []Change {
	for len(changed) > 0 && !changed[0].Exists {
		changed = changed[1:]
	}
	return changed
}

// send adds or removes the named routes, in as many requests as needed. last says what the answer to the last of them means.
func (p *Peer) send(node Node, names []string, exists bool, state any, last Request) {
	for len(names) > 0 {
		n, size := 1, len(names[0])
		for n < min(len(names), MaxRoutesPerRequest) && size+len(names[n]) < maxRequestBytes {
			size += len(names[n])
			n++
		}
		r, stateOfPart := Request{}, state
		if n == len(names) {
			r = last
		} else if _, isVolatile := state.(Notice); isVolatile { // the version needs all parts
			stateOfPart = Notice(0)
		}
		id := p.Expect(node.Now(), r)
		node.Send(p, id, names[:n], exists, stateOfPart)
		names = names[n:]
	}
}

// HandleAnswer handles the answer to the oldest request. codes is not empty. wait is the argument of [Table.MarkLate].
func (p *Peer) HandleAnswer(id uint16, codes []packet.ReasonCode, now, wait int64) (Answer, error) {
	t := p.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(p.requests) == 0 || p.requests[0].id != id {
		return Answer{}, ErrProtocol
	}
	r := p.requests[0]
	p.requests = p.requests[1:]
	p.answered++
	if !r.MayFail && slices.ContainsFunc(codes, packet.ReasonCode.Failed) {
		return Answer{}, ErrRefused
	}
	answer := Answer{Tag: r.Tag}
	if r.probe && codes[0] != packet.Success {
		answer.Incorrect = p.up
		if !p.transfer.active { // otherwise the probe is older than the transfer
			p.up = false
			answer.AskParts = p.beginTransfer()
		}
	} else {
		answer.CameUp = p.noteSuccess(r, now)
	}
	if !p.isOverdue(now, wait) {
		p.late = false
	}
	t.updateKnown()
	return answer, nil
}

// HandleNotice records that the peer has all changes up to a version in effect.
func (p *Peer) HandleNotice(n Notice) error {
	t := p.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if uint64(n) > t.version {
		return ErrProtocol
	}
	p.noticed = max(p.noticed, uint64(n))
	t.updateKnown()
	return nil
}

// noteSuccess applies a positive answer to r. Table.mu is held.
func (p *Peer) noteSuccess(r Request, now int64) (cameUp bool) {
	p.known = max(p.known, r.version)
	x := &p.transfer
	if r.chunk {
		x.bytes = NextChunkSize(x.bytes, now-r.at, minChunk, maxChunk)
		x.due = true
		p.table.Wake()
	}
	if r.complete && !r.probe {
		x.active = false
	}
	cameUp = r.complete && !x.active && !p.up
	p.up = p.up || cameUp
	return cameUp
}
