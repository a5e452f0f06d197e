package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

func (s *session) backfillCommand() *cobra.Command {
	var when period
	var wait, cancel, resume bool
	var offset int64
	c := leaf("backfill <name>", "Fill a rule's sinks from recorded messages", func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if cancel {
			return s.cancelBackfill(cmd, name)
		}
		since, until, err := when.parse()
		if err != nil {
			return err
		}
		if resume {
			b, err := s.fetchBackfill(cmd, name, false)
			if err != nil {
				return err
			}
			if b.State != api.BackfillFailed {
				return fmt.Errorf("the backfill of rule %s is %s; only a failed or canceled one can be resumed", name, b.State)
			}
			since, until, offset = &b.Since, &b.Until, b.Offset
		}
		if since == nil && (until != nil || offset != 0) {
			return errors.New("a backfill needs --since")
		}
		if since != nil {
			a, err := apiclient.Fetch[api.Backfill](s.Lacewing.StartBackfill(cmd.Context(), name, api.BackfillPeriod{Since: *since, Until: orZero(until), Offset: &offset}))
			if err != nil || !wait {
				return s.show(cmd, a.Raw, err, func() error {
					return s.report(cmd, "started the backfill of rule %s until %v; to watch it, run: lacewing ctl rules backfill %[1]s", name, localTime(&a.Value.Until))
				})
			}
		}
		return s.showBackfill(cmd, name, wait)
	})
	when.addFlags(c)
	c.Flags().Int64Var(&offset, "offset", 0, "start at `OFFSET`")
	c.Flags().BoolVar(&resume, "resume", false, "continue a failed or canceled backfill where it stopped")
	c.Flags().BoolVar(&wait, "wait", false, "wait until all rows are queued")
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel the backfill")
	for _, other := range []string{"since", "until", "offset", "wait"} {
		c.MarkFlagsMutuallyExclusive("cancel", other)
	}
	for _, other := range []string{"since", "until", "offset", "cancel"} {
		c.MarkFlagsMutuallyExclusive("resume", other)
	}
	return c
}

func (s *session) cancelBackfill(cmd *cobra.Command, name string) error {
	b, err := s.fetchBackfill(cmd, name, false)
	if err != nil {
		return err
	}
	if err := apiclient.Do(s.Lacewing.CancelBackfill(cmd.Context(), name)); err != nil {
		return err
	}
	if b.State != api.BackfillRunning {
		return s.report(cmd, "removed the backfill of rule %s, which had ended at offset %d", name, b.Offset)
	}
	return s.report(cmd, "canceled the backfill of rule %s; the rows that it has queued are still sent, and --resume continues it", name)
}

// fetchBackfill returns the state of a backfill. With wait, it returns when the backfill has ended.
func (s *session) fetchBackfill(cmd *cobra.Command, name string, wait bool) (api.Backfill, error) {
	progress := newProgress(cmd)
	defer progress.end()
	for {
		b, err := fetchWithRetry[api.Backfill](cmd, wait, func() (*http.Response, error) { return s.Lacewing.GetBackfill(cmd.Context(), name) })
		if err != nil || !wait || b.State != api.BackfillRunning {
			return b, err
		}
		if b.Paused != nil {
			progress.show("queued %s; paused: %s", count(int(b.Rows), "row"), *b.Paused)
		} else {
			progress.show("queued %s; reached %s", count(int(b.Rows), "row"), localTime(b.Reached))
		}
		periodic.Sleep(cmd.Context(), pollInterval)
	}
}

func (s *session) showBackfill(cmd *cobra.Command, name string, wait bool) error {
	b, err := s.fetchBackfill(cmd, name, wait)
	raw, _ := json.Marshal(b) // it was decoded from JSON
	err = s.show(cmd, raw, err, func() error {
		return s.printPairs(cmd, [][2]any{
			{"state", b.State}, {"stream", b.Stream}, {"since", localTime(&b.Since)}, {"until", localTime(&b.Until)}, {"reached", localTime(b.Reached)},
			{"offset", b.Offset},
			{"matched", b.Matched}, {"failed", b.Failed}, {"rows", b.Rows}, {"paused", orDash(b.Paused)}, {"error", orDash(b.Error)},
		})
	})
	if b.Failed > 0 {
		printWarnings(cmd, []string{fmt.Sprintf("the rule failed on %s, most recently at %s", count(int(b.Failed), "message"), clean(orZero(b.LastFailure)))})
	}
	if wait && b.State == api.BackfillFailed {
		return errors.New("the backfill failed: " + clean(orZero(b.Error)))
	}
	return err
}
