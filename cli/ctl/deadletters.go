package ctl

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// deadLetterPreview is the number of bytes of a payload that the table shows.
const deadLetterPreview = 40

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
		var all bool
		c := leaf(verb+operand+" [id]...", short, func(cmd *cobra.Command, args []string) error {
			name, ids := split(args)
			if all == (len(ids) > 0) {
				return errors.New("specify either the IDs of dead letters or --all")
			}
			call := s.Lacewing.DeleteDeadLetters
			if retry {
				call = s.Lacewing.RetryDeadLetters
			}
			which := lacewing.DeadLetterSelection{All: &all}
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
				printWarnings(cmd, []string{"a retry sends the stored rows unchanged; if their rule was wrong, correct it and run lacewing ctl rules backfill"})
			}
			if all && r.Omitted != "" {
				return errDeadLettersOmitted
			}
			return nil
		})
		c.Flags().BoolVar(&all, "all", false, "select all dead letters")
		c.Example = prefix + verb + example + " 5KQ2M7XWB3ZD4HTA\n" + prefix + verb + example + " --all"
		return withSettings(c, min(len(operand), 1))
	}
	about, retry := "Manage the messages that the remote system did not accept", "Move dead letters to the end of the queue"
	if kind == lacewing.KindRule {
		about, retry = "Manage the inputs on which a rule's statement has failed", "Run the rule on dead letters again"
	}
	if kind == lacewing.KindSink {
		retry = "Send the stored rows again; for those of a wrong rule, run a backfill"
	}
	return group("dead-letters", about, list,
		remove("retry", retry, "queued", true),
		remove("delete", "Delete dead letters permanently", "deleted", false),
	)
}

func (s *session) listDeadLetters(cmd *cobra.Command, kind lacewing.ConnectorKind, name string) error {
	p := s.table(cmd, "no dead letters", "ID", "TIME", "NODE", "TOPIC", "PAYLOAD", "REASON")
	isPartial := false
	for params := (lacewing.ListDeadLettersParams{Limit: new(1000)}); ; {
		page, err := apiclient.Fetch[lacewing.DeadLetters](s.Lacewing.ListDeadLetters(cmd.Context(), kind, name, &params))
		if err != nil {
			return err
		}
		isPartial = isPartial || page.Omitted != ""
		for _, d := range page.Value.Items {
			payload := strconv.Quote(string(d.Payload[:min(len(d.Payload), deadLetterPreview)]))
			if d.Size > deadLetterPreview {
				payload += "..."
			}
			topic := d.Topic
			if topic == "" {
				topic = "-"
			}
			if err := p.row(d, d.Id, d.At.Local().Format(time.DateTime), d.Node, topic, payload, d.Reason); err != nil {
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
