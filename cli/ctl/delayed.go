package ctl

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) delayedCommand() *cobra.Command {
	return group("delayed", "List and delete delayed messages", s.listDelayedCommand(), s.deleteDelayedCommand())
}

// delayedSelection adds the flag --client, and returns a function that reads it and the filter. An empty value is an error, so that
// an unset variable in a script does not widen the selection.
func delayedSelection(c *cobra.Command) func(args []string) (filter, client *string, err error) {
	id := c.Flags().String("client", "", "select only the messages that the client with this `ID` has published")
	return func(args []string) (filter, client *string, err error) {
		if len(args) > 0 {
			if filter = &args[0]; *filter == "" {
				return nil, nil, errors.New("the topic filter is empty")
			}
		}
		if *id == "" && c.Flags().Changed("client") {
			return nil, nil, errors.New("the value of --client is empty")
		}
		return filter, optional[string](*id), nil
	}
}

func (s *session) listDelayedCommand() *cobra.Command {
	c := leaf("list [filter]", "List the delayed messages that are due first", nil)
	selection := delayedSelection(c)
	limit := c.Flags().Int("limit", 100, "maximum `NUMBER` of rows, up to 1000")
	payloads := c.Flags().Bool("payloads", false, "include the payloads, which requires the role operator")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		filter, client, err := selection(args)
		if err != nil {
			return err
		}
		params := lacewing.ListDelayedParams{Filter: filter, ClientId: client, Limit: limit}
		head := []string{"DUE", "TOPIC", "QOS", "BYTES", "PUBLISHER", "NODE"}
		var a apiclient.Response[lacewing.DelayedMessages]
		if *payloads {
			head = append(head, "PAYLOAD")
			a, err = apiclient.Fetch[lacewing.DelayedMessages](s.Lacewing.ListDelayedPayloads(cmd.Context(), (*lacewing.ListDelayedPayloadsParams)(&params)))
		} else {
			a, err = apiclient.Fetch[lacewing.DelayedMessages](s.Lacewing.ListDelayed(cmd.Context(), &params))
		}
		if err != nil {
			return err
		}
		p := s.table(cmd, "no delayed messages", head...)
		for _, m := range a.Value.Items {
			cells := []any{localTime(&m.Due), m.Topic, m.Qos, m.Size, orDash(m.From), m.Node, payloadCell(orZero(m.Payload), m.Size)}
			if err := p.row(m, cells[:len(head)]...); err != nil {
				return err
			}
		}
		err = p.end()
		if shown := len(a.Value.Items); shown < a.Value.Total {
			fmt.Fprintf(cmd.ErrOrStderr(), "showing %d of %d delayed messages\n", shown, a.Value.Total)
		}
		return err
	}
	return c
}

// payloadCell formats the beginning of a payload of the given size as text, or in hexadecimal if it is binary.
func payloadCell(payload []byte, size int) string {
	text := string(payload)
	if !utf8.Valid(payload) {
		text = fmt.Sprintf("%#x", payload)
	}
	if len(payload) < size {
		text += "…"
	}
	return text
}

func (s *session) deleteDelayedCommand() *cobra.Command {
	c := leaf("delete [filter]", "Delete the delayed messages of a topic filter or a publisher", nil)
	selection := delayedSelection(c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		filter, client, err := selection(args)
		if err != nil {
			return err
		}
		a, err := apiclient.Fetch[lacewing.DelayedDeleted](s.Lacewing.DeleteDelayed(cmd.Context(), &lacewing.DeleteDelayedParams{Filter: filter, ClientId: client}))
		if err != nil {
			return err
		}
		return s.report(cmd, "deleted %s", count(a.Value.Deleted, "delayed message"))
	}
	return c
}
