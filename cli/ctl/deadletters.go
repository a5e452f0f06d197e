package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// deadLetterPreview is the number of bytes of a payload that the table shows.
const deadLetterPreview = 60

// errDeadLettersOmitted follows the warning that names the nodes. Each node has its own dead letters, so a script must not take a
// partial result for a complete one.
var errDeadLettersOmitted = errors.New("the dead letters of the omitted nodes are not included: repeat the command when those nodes are up")

// deadLettersCommand returns the dead-letters commands for one kind of connector.
func (s *session) deadLettersCommand(kind lacewing.ConnectorKind) *cobra.Command {
	parent, operand, example := string(kind)+"s", " <name>", " plant"
	if kind == lacewing.KindWebHook {
		parent, operand, example = "webhook", "", ""
	}
	// split separates the connector's name from the other arguments.
	split := func(args []string) (string, []string) {
		if kind == lacewing.KindWebHook {
			return "web_hook", args
		}
		return args[0], args[1:]
	}
	prefix := "  lacewing ctl " + parent + " dead-letters "
	list := leaf("list"+operand, "List the dead letters of all nodes, oldest first", func(cmd *cobra.Command, args []string) error {
		name, _ := split(args)
		return s.listDeadLetters(cmd, kind, name)
	})
	list.Long = list.Short + ".\n\nWith --json, each payload is shown in Base64, up to 64 KB."
	list.Example = prefix + "list" + example
	remove := func(verb, short, done string, retry bool) *cobra.Command {
		var all, toNew bool
		c := leaf(verb+operand+" [id]...", short, func(cmd *cobra.Command, args []string) error {
			name, ids := split(args)
			if all == (len(ids) > 0) {
				return errors.New("specify either the IDs of dead letters or --all")
			}
			call := s.Lacewing.DeleteDeadLetters
			if retry {
				call = s.Lacewing.RetryDeadLetters
			}
			which := lacewing.DeadLetterSelection{All: &all, ToNewDestination: toNew}
			if !all {
				which.Ids = &ids
			}
			r, err := apiclient.Fetch[lacewing.DeadLetterCount](call(cmd.Context(), kind, name, which))
			if err != nil {
				return err
			} else if r.Value.Count < len(ids) {
				return fmt.Errorf("%s only %d of %d dead letters: the other IDs were not found", done, r.Value.Count, len(ids))
			}
			if err := s.report(cmd, "dead letters %s: %d", done, r.Value.Count); err != nil {
				return err
			}
			if retry && kind == lacewing.KindSink && r.Value.Count > 0 {
				printWarnings(cmd, []string{"a retry sends the stored rows unchanged; if their rule was wrong, correct it and run lacewing ctl sinks dead-letters repair"})
			}
			if all && r.Omitted != "" {
				return errDeadLettersOmitted
			}
			return nil
		})
		c.Flags().BoolVar(&all, "all", false, "select all dead letters")
		if retry && kind != lacewing.KindRule {
			c.Flags().BoolVar(&toNew, toNewFlag, false, toNewHelp)
		}
		c.Example = prefix + verb + example + " 5KQ2M7XWB3ZD4HTA\n" + prefix + verb + example + " --all"
		return withSettings(c, min(len(operand), 1))
	}
	about, retry := "Manage the messages that the remote system did not accept", "Move dead letters to the end of the queue"
	if kind == lacewing.KindRule {
		about, retry = "Manage the inputs on which a rule's statement has failed", "Run the rule on dead letters again"
	}
	if kind == lacewing.KindSink {
		retry = "Send the stored rows again, without running their rule"
	}
	c := group("dead-letters", about, list,
		remove("retry", retry, "queued", true),
		remove("delete", "Delete dead letters permanently", "deleted", false),
	)
	if kind == lacewing.KindSink {
		c.AddCommand(s.repairCommand())
	}
	return c
}

const (
	toNewFlag = "to-new-destination"
	toNewHelp = "include the dead letters of a deleted connector that had another destination"
)

func (s *session) repairCommand() *cobra.Command {
	var spec lacewing.DeadLetterRepair
	c := leaf("repair <name> [id]...", "Run the corrected rule on the messages of dead letters", func(cmd *cobra.Command, args []string) error {
		if spec.Ids = args[1:]; spec.All == (len(spec.Ids) > 0) {
			return errors.New("specify either the IDs of dead letters or --all")
		}
		r, isPartial, err := s.repair(cmd, args[0], spec)
		raw, _ := json.Marshal(r) // it was decoded from JSON
		if err = s.show(cmd, raw, err, func() error { return s.showRepair(cmd, r, spec.DryRun) }); err != nil {
			return err
		}
		switch examined := r.Repaired + r.Kept; {
		case isPartial:
			return errDeadLettersOmitted
		case examined < len(spec.Ids):
			return fmt.Errorf("found only %d of %d dead letters", examined, len(spec.Ids))
		case r.Kept > 0 && !spec.DryRun:
			return fmt.Errorf("%s could not be repaired", count(r.Kept, "dead letter"))
		}
		return nil
	})
	c.Flags().BoolVar(&spec.All, "all", false, "select all dead letters")
	c.Flags().BoolVar(&spec.DryRun, "dry-run", false, "show what would happen, and change nothing")
	c.Flags().BoolVar(&spec.ToNewDestination, toNewFlag, false, toNewHelp)
	return withSettings(c, 1)
}

// maxOutcomes is the number of outcomes from which repair keeps no further ones.
const maxOutcomes = 1000

// repair repeats a request until all dead letters have been examined, and adds up the results.
func (s *session) repair(cmd *cobra.Command, sink string, spec lacewing.DeadLetterRepair) (sum lacewing.DeadLetterRepairResult, isPartial bool, _ error) {
	sum.Reasons, sum.Items = []lacewing.DeadLetterRepairReason{}, []lacewing.DeadLetterOutcome{}
	for {
		a, err := apiclient.Fetch[lacewing.DeadLetterRepairResult](s.Lacewing.RepairDeadLetters(cmd.Context(), sink, spec))
		if err != nil {
			if sum.Repaired > 0 && !spec.DryRun {
				note(cmd, "earlier requests have repaired %s", count(sum.Repaired, "dead letter"))
			}
			return sum, isPartial, err
		}
		r := a.Value
		sum.Repaired, sum.Rows, sum.Kept, isPartial = sum.Repaired+r.Repaired, sum.Rows+r.Rows, sum.Kept+r.Kept, isPartial || a.Omitted != ""
		if len(sum.Items) < maxOutcomes {
			sum.Items = append(sum.Items, r.Items...)
		}
		for _, x := range r.Reasons {
			if i := slices.IndexFunc(sum.Reasons, func(y lacewing.DeadLetterRepairReason) bool { return y.Reason == x.Reason }); i >= 0 {
				sum.Reasons[i].Count += x.Count
			} else {
				sum.Reasons = append(sum.Reasons, x)
			}
		}
		if spec.Cursor = r.Next; r.Next == "" {
			return sum, isPartial, nil
		}
	}
}

func (s *session) showRepair(cmd *cobra.Command, r lacewing.DeadLetterRepairResult, isDryRun bool) error {
	p := s.table(cmd, "")
	var missing []string
	for _, o := range r.Items {
		result := cmp.Or(strings.Join(o.Rows, " "), "repaired")
		if o.Reason != "" {
			result = strings.TrimSuffix("stays: "+o.Reason+": "+o.Error, ": ")
		}
		if err := p.row(nil, o.Id, orDash(&o.Topic), result); err != nil {
			return err
		}
		missing = append(missing, o.MissingFields...)
	}
	if err := p.end(); err != nil {
		return err
	}
	if slices.Sort(missing); len(missing) > 0 {
		printWarnings(cmd, []string{"the rule selects fields that some messages lack: " + strings.Join(slices.Compact(missing), ", ")})
	}
	for _, x := range r.Reasons {
		if err := s.report(cmd, "not repairable (%d): %s", x.Count, x.Reason); err != nil {
			return err
		}
	}
	if isDryRun {
		return s.report(cmd, "dry run: would repair %s as %s, and keep %d", count(r.Repaired, "dead letter"), count(r.Rows, "row"), r.Kept)
	}
	return s.report(cmd, "repaired %s, queued %s, and kept %d", count(r.Repaired, "dead letter"), count(r.Rows, "row"), r.Kept)
}

func (s *session) listDeadLetters(cmd *cobra.Command, kind lacewing.ConnectorKind, name string) error {
	p := s.table(cmd, "no dead letters", "ID", "TIME", "FIRST QUEUED", "NODE", "TOPIC", "PAYLOAD", "REASON")
	isPartial := false
	for params := (lacewing.ListDeadLettersParams{Limit: new(1000)}); ; {
		page, err := apiclient.Fetch[lacewing.DeadLetters](s.Lacewing.ListDeadLetters(cmd.Context(), kind, name, &params))
		if err != nil {
			return err
		}
		isPartial = isPartial || page.Omitted != ""
		for _, d := range page.Value.Items {
			content := d.Payload
			if d.Input != nil && len(*d.Input) > 0 { // a sink's row does not show a field that the device has renamed
				content = *d.Input
			}
			payload := strconv.Quote(string(content[:min(len(content), deadLetterPreview)]))
			if len(content) > deadLetterPreview {
				payload += "..."
			}
			topic := d.Topic
			if topic == "" {
				topic = "-"
			}
			reason := d.Reason
			if d.OtherDestination {
				reason = "[" + cmp.Or(d.Destination, "deleted connector") + "] " + reason
			}
			if err := p.row(d, d.Id, d.At.Local().Format(time.DateTime), d.ReceivedAt.Local().Format(time.DateTime), d.Node, topic, payload, reason); err != nil {
				return err
			}
		}
		if params.Cursor = page.Value.Next; params.Cursor == nil {
			break
		}
	}
	if err := p.end(); err != nil || !isPartial {
		return err
	}
	return errDeadLettersOmitted
}
