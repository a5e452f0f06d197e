package queue

// This file finds the deliveries of one share group among the others, so that the group's other members can take them.

// A Verdict is what the visitor of [Queue.TakeOf] has done with a delivery.
type Verdict uint8

const (
	Taken   Verdict = iota // the queue is to remove it and release its message
	Ignored                // it belongs in this queue
	Skipped                // it has to be taken later
	Stopped                // like Skipped, and the search ends
)

// MaxLookahead is the number of deliveries that TakeOf passes over after the first that is skipped.
const MaxLookahead = 1024

// TakeOf visits the unsent deliveries of g that no page precedes in their lane, in order. It reports whether all were taken or ignored.
func (q *Queue) TakeOf(g *Group, visit func(*Slot) Verdict) (complete bool) {
	complete = true
	left := MaxLookahead
	for l := range q.Lanes {
		for i := l.find(g); i >= 0 && i < l.slots.n && left > 0; i++ {
			p, verdict := l.slots.At(i), Ignored
			if p.Msg == nil {
				continue
			}
			if p.Matches(g) {
				verdict = visit(p)
			}
			switch {
			case verdict == Taken && i == 0 && l.search == nil:
				q.count(l, p, -1)
				l.slots.pop().Msg.Unref()
				i--
			case verdict == Taken:
				q.count(l, p, -1)
				p.Msg.Unref()
				*p = Slot{}
				if l.search == nil {
					l.search = &laneSearch{from: map[*Group]int{}}
				}
				l.search.holes++
			case verdict == Stopped:
				complete, left = false, 0
			case verdict == Skipped || !complete:
				complete, left = false, left-1
			}
		}
		if l.search != nil && l.search.holes > 0 {
			l.trimHoles()
		}
	}
	if q.n == 0 {
		q.more = nil
	}
	return complete
}

// HasBehindHead reports whether g, which has the given name, may have an unsent delivery in a page or behind one.
func (q *Queue) HasBehindHead(g *Group, name string) bool {
	for p := range q.AllPages() {
		if p.MayHave(name, 0) || p.next != nil && p.next.find(g) >= 0 {
			return true
		}
	}
	return false
}

// Lift moves wanted deliveries of g from behind the pages of l to the end of its head, in order. It stops at the first page for
// which blocks returns true, and returns that page. After wanted has returned false for a delivery that it will want later, it must
// do so for all further ones.
func (l *Lane) Lift(g *Group, blocks func(*Page) bool, wanted func(*Slot) bool) (lifted int, blocked *Page) {
	for _, p := range l.Pages() {
		if blocks(p) {
			return lifted, p
		}
		part := p.next
		if part == nil || part.find(g) < 0 {
			continue
		}
		part.compact(func(x *Slot) bool {
			if !x.Matches(g) || !wanted(x) {
				return false
			}
			l.slots.push(x).Flags = x.Flags&^Kept | Lifted
			if x.QoS == 0 {
				l.qos0, part.qos0 = l.qos0+1, part.qos0-1
			}
			lifted++
			return true
		})
	}
	return lifted, nil
}
