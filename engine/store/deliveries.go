package store

import (
	"bytes"
	"slices"
)

// delivery is the replay's form of a delivery.
type delivery struct {
	seq     uint64
	at      int64
	message *message         // nil after PUBREC
	options *deliveryOptions // nil if the delivery has been removed
}

// deliveryOptions are the fields that many deliveries share.
type deliveryOptions struct {
	flags   byte
	encoded []byte   // subscription identifiers as encoded in the record
	ids     []uint32 // decoded
	share   string
}

// queue holds the deliveries of one session. Most sessions never have more than one.
type queue struct {
	only [1]delivery // used while many is nil
	many *deliveries
}

// find returns the delivery with the given sequence number, which may be dead, or nil.
func (q *queue) find(seq uint64) *delivery {
	if q.many != nil {
		return q.many.find(seq)
	}
	if x := &q.only[0]; x.seq == seq {
		return x
	}
	return nil
}

// put adds or replaces a delivery, and returns the message of the one that it has replaced, or nil.
func (q *queue) put(x delivery) (replaced *message) {
	old := q.find(x.seq)
	switch {
	case q.many == nil && (old != nil || q.only[0].options == nil):
		old = &q.only[0]
	case q.many == nil:
		q.many = &deliveries{}
		q.many.add(q.only[0])
		q.only[0] = delivery{}
		fallthrough
	case old == nil:
		q.many.add(x)
		return nil
	case old.options == nil:
		q.many.dead--
	}
	replaced, *old = old.message, x
	return replaced
}

// len returns the number of deliveries that are not dead.
func (q *queue) len() int {
	switch {
	case q.many != nil:
		return q.many.all - q.many.dead
	case q.only[0].options != nil:
		return 1
	}
	return 0
}

// remove removes a result of find that is not dead.
func (q *queue) remove(x *delivery) {
	if q.many != nil {
		q.many.remove(x)
	} else {
		*x = delivery{}
	}
}

// live returns the deliveries in the order of their sequence numbers. The queue must not be used afterwards.
func (q *queue) live() []delivery {
	if q.many != nil {
		if runs := q.many.live(); len(runs) > 0 {
			return runs[0]
		}
	} else if q.only[0].options != nil {
		return q.only[:]
	}
	return nil
}

// optionsFor returns the options of r. It reuses those of the previous delivery if they are equal.
func (q *queue) optionsFor(r *record) *deliveryOptions {
	if len(r.ids)+len(r.name) == 0 {
		return &plainOptions[r.flags]
	}
	x := q.only[0].options
	if q.many != nil && len(q.many.runs) > 0 {
		last := q.many.runs[len(q.many.runs)-1]
		x = last[len(last)-1].options
	}
	if x != nil && x.flags == r.flags && x.share == string(r.name) && bytes.Equal(x.encoded, r.ids) {
		return x
	}
	return &deliveryOptions{r.flags, bytes.Clone(r.ids), readIDs(r.ids), string(r.name)}
}

// deliveries holds many deliveries of one session as runs sorted by sequence number, each more than twice as long as the
// next. There is usually a single run. A delivery that is rewritten out of order starts another. Each sequence number
// is in at most one run.
type deliveries struct {
	runs [][]delivery
	dead int
	all  int // including the dead ones

	spare []delivery // an empty run
}

// find returns the delivery with the given sequence number, even if it is dead, or nil.
func (d *deliveries) find(seq uint64) *delivery {
	for _, run := range slices.Backward(d.runs) {
		if seq < run[0].seq || seq > run[len(run)-1].seq {
			continue
		}
		if at, ok := slices.BinarySearchFunc(run, seq, func(x delivery, seq uint64) int {
			switch {
			case x.seq < seq:
				return -1
			case x.seq > seq:
				return 1
			}
			return 0
		}); ok {
			return &run[at]
		}
	}
	return nil
}

// plainOptions holds the options without identifiers and share name, indexed by their flags.
var plainOptions = func() (all [1 << 7]deliveryOptions) {
	for i := range all {
		all[i].flags = byte(i)
	}
	return all
}()

// add inserts a delivery with a new sequence number.
func (d *deliveries) add(x delivery) {
	d.all++
	n := len(d.runs)
	if n > 0 {
		if last := d.runs[n-1]; last[len(last)-1].seq < x.seq {
			d.runs[n-1] = append(last, x)
			d.fold()
			return
		}
	}
	run := d.spare
	if d.spare = nil; run == nil {
		run = make([]delivery, 0, 2)
	}
	d.runs = append(d.runs, append(run, x))
	d.fold()
}

// fold merges the last runs until each is more than twice as long as the next.
func (d *deliveries) fold() {
	for n := len(d.runs); n > 1 && len(d.runs[n-2]) <= 2*len(d.runs[n-1]); n-- {
		d.runs[n-2] = merge(d.runs[n-2], d.runs[n-1])
		d.runs = d.runs[:n-1]
	}
}

// merge joins two sorted runs.
func merge(a, b []delivery) []delivery {
	if a[len(a)-1].seq < b[0].seq {
		return append(a, b...)
	}
	out := make([]delivery, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if a[0].seq < b[0].seq {
			out, a = append(out, a[0]), a[1:]
		} else {
			out, b = append(out, b[0]), b[1:]
		}
	}
	return append(append(out, a...), b...)
}

// remove marks a delivery as dead. Dead deliveries are purged once they are the majority, which keeps the amortized
// cost of an acknowledgement constant. A short queue that has become empty, as after each round of paging, reuses its memory.
func (d *deliveries) remove(x *delivery) {
	*x = delivery{seq: x.seq}
	if d.dead++; d.dead == d.all && len(d.runs) == 1 && cap(d.runs[0]) <= 16 {
		*d = deliveries{runs: d.runs[:0], spare: d.runs[0][:0]}
	} else if d.dead > 16 && 2*d.dead > d.all {
		d.runs, d.all, d.dead = d.live(), d.all-d.dead, 0
		for i, run := range d.runs {
			if cap(run) > 4*len(run) {
				d.runs[i] = append(make([]delivery, 0, 2*len(run)), run...)
			}
		}
	}
}

// live returns the deliveries that are not dead, as at most one run.
func (d *deliveries) live() [][]delivery {
	if d.dead == 0 && len(d.runs) < 2 {
		return d.runs
	}
	var all []delivery
	for i, run := range d.runs {
		run = slices.DeleteFunc(run, func(x delivery) bool { return x.options == nil })
		switch {
		case len(run) == 0:
		case i == 0 || all == nil:
			all = run
		default:
			all = merge(all, run)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return [][]delivery{all}
}
