package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file looks for damage in the message store while the node runs, and reports what damage has cost before the start.

const (
	firstStoreCheck    = 30 * time.Second // after the start
	storeCheckInterval = time.Hour        // between the end of one check and the next
	storeCheckRate     = 8 << 20          // bytes per second
	storeCheckStep     = 256 << 10        // bytes between two pauses
)

// reportRecovery raises the alarm about a store that was corrected or repaired. A restart does not end it early.
func (n *Node) reportRecovery(ctx context.Context) {
	v, definition := n.journal.Recovery(), alarm.StoreRepaired
	left := definition.Lifetime
	if !v.Started.IsZero() {
		left -= max(time.Since(v.Started), 0)
	}
	if len(v.Consequences) == 0 || left <= 0 {
		return
	}
	if v.HasLoss() {
		definition = alarm.StoreLostData
	}
	n.engine.Alarms().Raise(definition.New(strings.Join(v.Consequences, " ") + " Check the disk."))
	n.background.Go(func() {
		if err := n.journal.ConfirmRecovery(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("cannot record that the repair was reported: the next start reports it again", "err", err)
		}
		if periodic.Sleep(ctx, left) {
			n.engine.Alarms().Clear(definition.ID())
		}
	})
}

// checkStore verifies the journal and the page files until ctx ends. Damage would otherwise stay unnoticed until the next start, when the
// memory no longer has the data, or fail every full backup until a client reads it.
func (n *Node) checkStore(ctx context.Context) {
	unpaid := 0
	pace := func(bytes int) error {
		if unpaid += bytes; unpaid >= storeCheckStep {
			periodic.Sleep(ctx, time.Duration(unpaid)*time.Second/storeCheckRate)
			unpaid = 0
		}
		return ctx.Err()
	}
	if n.journal.HasCorrections() {
		_ = n.rewriteJournal(ctx) // the first check finds the same bits, and reports them
	}
	var damagedAt time.Time
	for pause := firstStoreCheck; periodic.Sleep(ctx, pause); pause = storeCheckInterval {
		err := n.journal.VerifyJournal(pace)
		damage, isDamage := errors.AsType[*store.DamageError](err)
		switch {
		case ctx.Err() != nil:
		case isDamage:
			damagedAt = time.Now()
			n.healJournal(ctx, damage)
		case err != nil:
			damagedAt = time.Time{}
			n.engine.Alarms().Update(alarm.StoreUnreadable.New(fmt.Sprintf("The journal cannot be checked: %v. %s", err, backUpFirst)))
		case time.Since(damagedAt) > alarm.StoreDamaged.Lifetime:
			n.engine.Alarms().Clear(alarm.StoreDamaged.ID())
		}
		_ = n.engine.Backlog().CheckPages(ctx, pace) // it fails only when the node stops
	}
}

const backUpFirst = `Check the disk and its free space, and run "lacewing ctl backup --full NEWFILE" before you stop the node.`

// healJournal replaces a damaged journal with the data in memory.
func (n *Node) healJournal(ctx context.Context, damage *store.DamageError) {
	alarms, place := n.engine.Alarms(), fmt.Sprintf("%s in %s", damage.File, damage.Dir)
	alarms.Update(alarm.StoreUnreadable.New("The file " + place + " is damaged, and has not been rewritten yet. " + backUpFirst))
	if n.rewriteJournal(ctx) == nil {
		alarms.Clear(alarm.StoreDamaged.ID())
		alarms.Raise(alarm.StoreDamaged.New("The file " + place + " was damaged. The journal has been rewritten from memory, and nothing was lost. Check the disk."))
	}
}

// rewriteJournal stops waiting after a while, so that a full disk does not end the checks. The store keeps trying.
func (n *Node) rewriteJournal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeCheckInterval)
	defer cancel()
	return n.journal.RewriteJournal(ctx)
}

// saveJournal is the last check before the engine closes, and the last chance to replace a damaged journal.
func (n *Node) saveJournal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeLeft(ctx)/3) // the later steps of the shutdown need the rest
	defer cancel()
	err := n.journal.VerifyCachedJournal(ctx)
	damage, isDamage := errors.AsType[*store.DamageError](err)
	if !isDamage {
		if err != nil {
			n.log.Warn("shutdown: the journal was not checked completely", "err", err)
		}
		return nil
	}
	if n.journal.RewriteJournal(ctx) != nil {
		return fmt.Errorf("%s in %s is damaged or missing, and could not be rewritten in time", damage.File, damage.Dir)
	}
	n.log.Warn("rewrote a damaged journal from memory: check the disk", "dir", damage.Dir, "file", damage.File)
	return nil
}
