package sink

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A server that fails a row may be objecting to that row, or may be failing all rows. The triage tells the two apart by
// looking for a witness: a later row that the server accepts.
//
// Invariant: unless the server calls it invalid, a row that was sent becomes a dead letter only if it has failed alone both
// before and after the server accepted a witness. Without a witness, all rows stay in the queue.

const (
	// minStrikes is how often a row must fail between accepted witnesses if the failure is not a rejection. A bad network
	// causes such failures too.
	minStrikes = 3
	// blockedAfter is the number of failed rows in a row from which the sink no longer counts as running, as for a bridge.
	blockedAfter = 3

	roundTime  = time.Second // limits one search for a witness
	roundRows  = 1000        // limits the untried rows in one search
	roundAgain = 8           // rows that have failed before and are tried again in one search
)

// triage is the state of the search for a witness. It lasts as long as the first row of the queue stays the same.
type triage struct {
	first uint64 // the Seq of that row
	tried int    // the rows behind it that have failed too
}

// examine handles the failure of the first row of the queue, which was sent alone. Its error is an outage.
func (b *batcher) examine(ctx context.Context, first *engine.OutboxEntry, why error) error {
	if is[invalid](why) && b.hasRoom() {
		b.size.isolated()
		return b.deadLetter(first, why)
	}
	q, t := b.sink.queue, &b.triage
	if t.first != first.Seq {
		*t = triage{first: first.Seq}
	}
	q.Failed(why)
	reach, reachBytes := q.MaxBadRun()
	reach, queued := max(reach, roundRows)+1, q.Info().Len
	entries, err := q.Read(ctx, min(1+t.tried+roundRows, reach), reachBytes+maxBatchBytes)
	if err != nil || entries[0].Seq != first.Seq { // the queue may have dropped it
		return err
	}
	t.tried = min(t.tried, len(entries)-1)
	before := t.tried
	switch witness, err := b.findWitness(ctx, entries); {
	case err != nil:
		return err
	case witness > 0:
		return b.convict(ctx, entries, witness)
	}
	// The server's error may quote a row, so the alert only says where to find it.
	advice := "see the error with: lacewing ctl sinks show " + b.sink.name
	if t.tried+1 >= blockedAfter || !is[rejection](why) {
		b.setProblem(blockage{fmt.Errorf("the server accepts none of the rows that were tried, so they stay queued; %s", advice)}, true)
	} else {
		b.setProblem(blockage{fmt.Errorf("the server rejects the first row, which becomes a dead letter as soon as a later row is accepted; %s", advice)}, false)
	}
	if t.tried > before && t.tried+1 < min(queued, reach) { // the search goes on
		periodic.Sleep(ctx, firstPause)
		return nil
	}
	if _, isDatabase := b.writer.(rehearser); isDatabase {
		b.disconnect() // a new connection checks the statement, which reveals a table that has gone
	}
	// A good row that arrives behind a few bad ones does not wait for the end of the backoff.
	for left := b.nextPause(); left > 0 && periodic.Sleep(ctx, firstPause); left -= firstPause {
		if queued < roundAgain && q.Info().Len != queued {
			break
		}
	}
	return nil
}

// findWitness returns the index of an entry whose row the server accepts, or 0. It tries the untried rows in order, and
// then some others at random, because the target may have been repaired for all rows but the first.
func (b *batcher) findWitness(ctx context.Context, entries []engine.OutboxEntry) (int, error) {
	t := &b.triage
	again := min(t.tried, roundAgain)
	for end := time.Now().Add(roundTime); time.Now().Before(end); {
		i := t.tried + 1
		if i == len(entries) {
			if again--; again < 0 {
				break
			}
			i = 1 + rand.IntN(t.tried)
		}
		if !b.written[entries[i].Seq] { // otherwise it says nothing about the server's present state
			switch err := b.attempt(ctx, entries[i:i+1], true); {
			case err == nil:
				return i, nil
			case is[outage](err) || ctx.Err() != nil:
				return 0, err
			}
		}
		t.tried = max(t.tried, i)
	}
	return 0, nil
}

// convict makes dead letters of the rows before the witness, as long as they fail again.
func (b *batcher) convict(ctx context.Context, entries []engine.OutboxEntry, witness int) error {
	for i := range witness {
		// In a long run, the witness is asked again, in case the target has just broken.
		if i%roundAgain == roundAgain-1 && b.attempt(ctx, entries[witness:witness+1], true) != nil {
			break
		}
		why := b.attempt(ctx, entries[i:i+1], true)
		for strikes := 1; why != nil && !is[rejection](why) && !is[unfit](why) && !is[outage](why) && strikes < minStrikes; strikes++ {
			if err := b.attempt(ctx, entries[witness:witness+1], true); err != nil {
				return b.withoutRow(err)
			}
			why = b.attempt(ctx, entries[i:i+1], true)
		}
		switch {
		case why == nil: // the failure was temporary, unless a rehearsal differs from a write
			b.triage.tried = 0
			periodic.Sleep(ctx, b.nextPause())
			return nil
		case is[outage](why) || ctx.Err() != nil:
			return why
		}
		if err := b.deadLetter(&entries[i], why); err != nil {
			return err
		}
		if i == 0 {
			b.size.isolated()
		}
	}
	return nil
}

// withoutRow records an error that may quote a row, and returns it only if it is an outage.
func (b *batcher) withoutRow(err error) error {
	if is[outage](err) {
		return err
	}
	b.sink.queue.Failed(err)
	return nil
}
