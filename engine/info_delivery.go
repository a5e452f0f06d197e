package engine

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// This file measures how long deliveries take, from the round in which a message is routed to a session until its acknowledgment.
//
// Acknowledgments come in runs from one receiver. The first of each run is measured, and stands for those that follow it, up to
// sampleRun. A busy node thus measures few deliveries and yet sees every receiver, and a quiet node measures all (BenchmarkPairs).

// Receiver is a kind of receiver whose deliveries are timed.
type Receiver uint8

// The kinds of receivers.
const (
	ReceiverClient Receiver = iota
	ReceiverNode            // another node of the cluster
	ReceiverBridge
	ReceiverSink
	ReceiverWebHook
	NumReceivers
)

// receiverNames has the names of the receivers. That of a connector is also the first level of its outbox's name.
var receiverNames = [NumReceivers]string{"client", "node", "bridge", "sink", "web_hook"}

func (r Receiver) String() string { return receiverNames[r] }

// receiverOfOutbox returns NumReceivers for an outbox that is not timed.
func receiverOfOutbox(name string) Receiver {
	kind, _, _ := strings.Cut(name, "/")
	if i := slices.Index(receiverNames[:], kind); i >= int(ReceiverBridge) {
		return Receiver(i)
	}
	return NumReceivers
}

// deliveryBounds are the upper bounds of all buckets but the last.
var deliveryBounds = [...]time.Duration{
	time.Millisecond, 5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 5 * time.Minute, time.Hour,
}

// DeliveryTimes is the histogram of the acknowledged deliveries to one kind of receiver.
type DeliveryTimes struct {
	Count   uint64
	Seconds float64            // the sum of their times
	Buckets map[float64]uint64 // the number of those that took at most so many seconds
}

// deliveryCounts is one shard of a DeliveryTimes.
type deliveryCounts struct {
	buckets      [len(deliveryBounds) + 1]atomic.Int64
	microseconds atomic.Uint64
}

// DeliveryTimes returns the histogram of each kind of receiver.
func (e *Engine) DeliveryTimes() (all [NumReceivers]DeliveryTimes) {
	for r := range all {
		h := &all[r]
		h.Buckets = make(map[float64]uint64, len(deliveryBounds))
		for bucket := range len(deliveryBounds) + 1 {
			for i := range e.counters {
				h.Count += uint64(e.counters[i].deliveries[r].buckets[bucket].Load())
			}
			if bucket < len(deliveryBounds) {
				h.Buckets[deliveryBounds[bucket].Seconds()] = h.Count
			}
		}
		for i := range e.counters {
			h.Seconds += float64(e.counters[i].deliveries[r].microseconds.Load()) / 1e6
		}
	}
	return all
}

// SlowDelivery is a measured delivery that took at least Settings.SlowDelivery.
type SlowDelivery struct {
	Receiver Receiver
	Name     string   // the client ID, or the name of the outbox or the node
	Message  *Message // valid only during the call
	Took     time.Duration
}

// deliveryTimer holds the latest sample of a round, and the counts that the round has not published yet. Those are all of one bucket.
type deliveryTimer struct {
	session  *Session // of the sample; nil between rounds
	covers   int      // further deliveries for which the sample may stand
	sample   uint64   // in microseconds
	receiver Receiver
	bucket   int

	count        int64
	microseconds uint64
}

// sampleRun is the highest number of deliveries for which one sample stands.
const sampleRun = 32

// timeDelivery counts the delivery p, which s has completed. s.mu is held.
func (b *Batch) timeDelivery(s *Session, p *slot) {
	t := &b.deliveries
	if t.session != s || t.covers == 0 {
		b.sampleDelivery(s, p)
		return
	}
	t.covers--
	t.count++
	t.microseconds += t.sample
}

func (b *Batch) sampleDelivery(s *Session, p *slot) {
	took, receiver := time.Duration(p.Elapsed(b.now)), ReceiverClient
	if s.outbox != nil {
		if receiver = s.outbox.receiver; receiver == NumReceivers {
			return
		}
	} else if c := s.conn.Load(); c != nil {
		if c.info.Sleeps { // the engine cannot tell its sleep from slowness
			return
		}
		took = min(took, time.Duration(b.now-c.connectedAt)) // an offline receiver is not slow
		if c.link != nil {
			receiver = ReceiverNode
		}
	}
	took = max(took, 0)
	bucket := 0
	for bucket < len(deliveryBounds) && took > deliveryBounds[bucket] {
		bucket++
	}
	t := &b.deliveries
	if t.bucket != bucket || t.receiver != receiver {
		b.publishDeliveries()
	}
	if limit := b.e.settings.Load().SlowDelivery; took >= limit && limit > 0 && t.session != s && len(b.e.hooks.Load().slow) > 0 {
		b.events = append(b.events, event{kind: evSlow, s: s, m: p.Msg.Ref(), took: took})
	}
	t.session, t.covers, t.sample, t.receiver, t.bucket = s, sampleRun-1, uint64(took.Microseconds()), receiver, bucket
	t.count++
	t.microseconds += t.sample
}

// publishDeliveries adds the round's counts to the engine's histograms.
func (b *Batch) publishDeliveries() {
	if t := &b.deliveries; t.count > 0 {
		shard := &b.shard.deliveries[t.receiver]
		shard.buckets[t.bucket].Add(t.count)
		shard.microseconds.Add(t.microseconds)
		t.count, t.microseconds = 0, 0
	}
}

// reportSlow calls the Slow hooks. No lock is held.
func (b *Batch) reportSlow(ev event) {
	slow := SlowDelivery{ReceiverClient, ev.s.clientID, &ev.m.Message, ev.took}
	if o := ev.s.outbox; o != nil {
		slow.Receiver, slow.Name = o.receiver, o.Name()
	} else if ev.s.kind == kindLink {
		c := ev.s.conn.Load()
		if c == nil {
			return
		}
		slow.Receiver, slow.Name = ReceiverNode, c.link.name
	}
	for _, h := range b.e.hooks.Load().slow {
		h(slow)
	}
}
