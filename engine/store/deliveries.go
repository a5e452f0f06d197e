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

// deliveries holds the deliveries of one session as runs sorted by sequence number, each more than twice as long as the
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
	for i := len(d.runs) - 1; i >= 0; i-- {
		run := d.runs[i]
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

// optionsFor returns the options of r. It reuses those of the previous delivery if they are equal.
func (d *deliveries) optionsFor(r *record) *deliveryOptions {
	if len(r.ids)+len(r.name) == 0 {
		return &plainOptions[r.flags]
	}
	if n := len(d.runs); n > 0 {
		last := d.runs[n-1]
		if x := last[len(last)-1].options; x != nil && x.flags == r.flags && x.share == string(r.name) && bytes.Equal(x.encoded, r.ids) {
			return x
		}
	}
	return &deliveryOptions{r.flags, bytes.Clone(r.ids), readIDs(r.ids), string(r.name)}
}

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
