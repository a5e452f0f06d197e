package store

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// This file works out what the damage of a store means for its clients.

// QueueLoss names a session, a stream or a connector that is affected by damage.
type QueueLoss struct {
	Queue    string // such as `client "pump1"` or `stream events`
	Messages int    // those that are known to be lost; damaged records can hide more
}

func (q QueueLoss) String() string {
	if q.Messages == 0 {
		return q.Queue
	}
	return fmt.Sprintf("%s (%s)", q.Queue, count(q.Messages, "message"))
}

// suspectSessions notes the sessions that the damaged group at off appears to change, as far as its records can be decoded.
func (r *scan) suspectSessions(off int) {
	if h, ok := r.window.header(off, r.seed); ok && !r.replicated {
		decodeAll(r.window.at(off+groupHeaderSize, h.length), h.records, func(x *record) { r.state.suspects[x.session] = true })
	}
}

// countLostMessages returns, by session number, the deliveries whose message or session is lost.
func (l *replay) countLostMessages() map[uint64]int {
	lost := map[uint64]int{}
	for number := range l.suspects {
		lost[number] = 0
	}
	for s := range l.sessions.all {
		for _, d := range s.deliveries.live() {
			if d.message != nil && (s.record == nil || !d.message.exists()) {
				lost[s.number]++
			}
		}
	}
	return lost
}

// countPaged returns the messages in pages by session number.
func countPaged(pages []engine.StoredPage) map[uint64]int {
	n := map[uint64]int{}
	for _, p := range pages {
		n[p.Session] += p.Messages
	}
	return n
}

// addLosses sets r.Queues and r.Recovery. lost is the result of countLostMessages, and paged that of countPaged with the damaged pages.
func (r *Report) addLosses(intact *engine.StoredParts, lost, paged map[uint64]int) {
	left := countPaged(intact.Pages)
	for _, s := range intact.Sessions {
		if n := paged[s.Number] - left[s.Number]; n > 0 {
			lost[s.Number] += n
			r.Recovery.LostPages = append(r.Recovery.LostPages, s.Number)
		}
		if n, isAffected := lost[s.Number]; isAffected {
			r.Queues = append(r.Queues, QueueLoss{s.QueueName(), n})
		}
		delete(lost, s.Number)
		delete(paged, s.Number)
	}
	nameless := 0
	for _, counts := range []map[uint64]int{lost, paged} {
		for _, n := range counts {
			nameless += n
		}
	}
	if nameless > 0 {
		r.Queues = append(r.Queues, QueueLoss{"queues whose names are lost", nameless})
	}
	r.Recovery.Consequences = r.describeLosses()
	if nameless > 0 {
		r.Recovery.Consequences = append(r.Recovery.Consequences,
			"A queue whose name is lost has lost all of its messages. If it is a stream, it starts empty and shows no gap.")
	}
}

func (r *Report) describeLosses() (sentences []string) {
	const named = 5
	if r.Damage[0] == lostJournal {
		return []string{"The journal is lost, with all sessions and all queued, retained and delayed messages. Streams start empty."}
	}
	var names []string
	for _, q := range r.Queues[:min(len(r.Queues), named)] {
		names = append(names, q.String())
	}
	if len(r.Queues) > named {
		names = append(names, "and "+count(len(r.Queues)-named, "other queue"))
	}
	if len(names) > 0 {
		sentences = append(sentences, "The damage affects "+strings.Join(names, ", ")+".")
	}
	if r.Recovery.LostRecords {
		sentences = append(sentences,
			"A part of the journal is lost, so any session, stream, subscription or message may be missing, and deleted ones may be back, including retained messages.",
			`A device does not notice a lost subscription. To make it subscribe again, let it receive its queue, and then run "lacewing ctl sessions delete CLIENTID".`)
	}
	return sentences
}
