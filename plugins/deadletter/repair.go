package deadletter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// A dead letter is often the only copy of its message. A repair therefore removes it only after the store has committed its new rows, and a
// crash in between leaves both.

// The limits of one call of [Store.Repair].
const (
	repairTime   = 2 * time.Second // for running rules
	commitTime   = 4 * time.Second // for the commit of one batch of rows
	maxRepaired  = 20              // outcomes of repaired dead letters
	maxKept      = 100             // outcomes of those that stay
	maxReasons   = 50
	otherReasons = "other reasons"
)

// A Repair selects the dead letters of a sink, and says what to do with them.
type Repair struct {
	Sink             string
	IDs              []string // nil for all
	DryRun           bool
	ToNewDestination bool
	From             Position
}

// A Position says where a repair continues on one node. The zero value is the start.
type Position struct {
	After uint64    // the sequence number of the last dead letter that was examined
	Began time.Time // of the first call; later dead letters may be its own rows, and are left alone
}

// An Outcome is what a repair makes of one dead letter.
type Outcome struct {
	ID, Topic string
	Reason    string   `json:",omitempty"` // why it stays; it quotes neither the rule nor the message
	Error     string   `json:",omitempty"` // the details of Reason
	Rows      []string `json:",omitempty"` // the first new rows, as JSON
	Missing   []string `json:",omitempty"` // the selected fields that the message lacks
}

// A Plan is the result of running a rule on a dead letter. Making one changes nothing.
type Plan struct {
	Outcome
	Count int // of the new rows
	// Queue adds the new rows to the sink's queue. It is nil if the dead letter stays.
	Queue func() error
}

// A Planner returns the plan for a row that has become a dead letter. retryID is the ID for its first new row, and may be empty.
type Planner func(row *engine.Message, retryID string) Plan

// A RepairReport is the result of one call of [Store.Repair].
type RepairReport struct {
	Repaired, Rows, Kept int
	Reasons              map[string]int // the number of dead letters that stay, by reason
	Outcomes             []Outcome
	Next                 *Position // nil if all selected dead letters have been examined
}

func (r *RepairReport) add(p Plan) {
	isShown := false
	if p.Queue != nil {
		r.Repaired, r.Rows = r.Repaired+1, r.Rows+p.Count
		isShown = r.Repaired <= maxRepaired
	} else {
		reason := p.Reason
		if r.Reasons[reason] == 0 && len(r.Reasons) >= maxReasons {
			reason = otherReasons
		}
		r.Reasons[reason]++
		r.Kept++
		isShown = r.Kept <= maxKept
	}
	if isShown {
		r.Outcomes = append(r.Outcomes, p.Outcome)
	}
}

func topicOfRow(p packet.Properties) string {
	for name, value := range p.User() {
		if string(name) == RowTopic {
			return string(value)
		}
	}
	return ""
}

// Repair replaces dead letters of a sink by the rows that plan yields for them. It stops after a few seconds, and reports where to continue.
// The report is valid even with an error, which is plugins.ErrNoConnector, that of a [Plan] or that of the message store.
func (s *Store) Repair(ctx context.Context, r Repair, plan Planner) (RepairReport, error) {
	report := RepairReport{Reasons: map[string]int{}}
	dead, err := s.findOutbox(plugins.KindSink, r.Sink)
	if err != nil {
		return report, err
	}
	queue := s.engine.FindOutbox(plugins.QueueName(plugins.KindSink, r.Sink))
	if queue == nil {
		return report, plugins.ErrNoConnector
	}
	if !r.DryRun {
		s.moves.Lock()
		defer s.moves.Unlock()
	}
	position, end := Position{r.From.After, cmp.Or(r.From.Began, time.Now())}, time.Now().Add(repairTime)
	err = eachSelected(ctx, dead, r.IDs, position.After, func(batch []engine.OutboxEntry) (err error) {
		lineage, replaced := ReadLineage(queue), batch[:0]
		for _, x := range batch {
			if position.After > r.From.After && (time.Now().After(end) || ctx.Err() != nil) {
				err = errTimeLimit
				break
			}
			h, m := open(x)
			if r.From.Began.IsZero() || h.At.Before(r.From.Began) {
				var p Plan
				if !r.ToNewDestination && lineage.excludes(&h) {
					p.Reason = "it was queued for " + describeOther(&h) + ": " + adviceOnOther
				} else if p = plan(&m, h.RetryID); p.Queue != nil && !r.DryRun {
					if err = p.Queue(); err != nil {
						break
					}
					replaced = append(replaced, x)
				}
				p.ID, p.Topic = h.ID, topicOfRow(m.Properties)
				report.add(p)
			}
			position.After = x.Seq
		}
		return cmp.Or(removeRepaired(ctx, queue, dead, replaced), err)
	})
	if report.Repaired > 0 && !r.DryRun {
		s.log.Info("dead letters repaired by an operator", "outbox", queue.Name(), "messages", report.Repaired, "rows", report.Rows)
	}
	if errors.Is(err, errTimeLimit) && position.After > r.From.After {
		report.Next, err = &position, nil
	}
	return report, err
}

// removeRepaired removes dead letters once their rows are committed. It goes on if ctx ends, because they would otherwise be repaired twice.
func removeRepaired(ctx context.Context, queue, dead *engine.Outbox, entries []engine.OutboxEntry) error {
	if len(entries) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTime)
	defer cancel()
	err := queue.Sync(ctx)
	if err == nil {
		_, err = removeEntries(ctx, dead, entries)
	}
	if err != nil { // it must not count as the time limit, after which the repair would continue behind these dead letters
		return fmt.Errorf("up to %d of them stay, although their rows may be written: %s", len(entries), err.Error())
	}
	_ = queue.AwaitPaging(ctx) // it only sets the pace, and the next batch reports a failing store
	return nil
}
