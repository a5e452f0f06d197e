package ctl

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) explainCommand() *cobra.Command {
	var from, to, user string
	var qos, size int
	var retain bool
	c := leaf("explain <topic>", "Say why a message does not arrive: each step from its publisher to its receiver; nothing is published", func(cmd *cobra.Command, args []string) error {
		q := api.Question{Topic: args[0], Qos: &qos, Size: &size, Retain: &retain}
		for flag, to := range map[string]struct {
			value *string
			field **string
		}{"from": {&from, &q.Publisher}, "to": {&to, &q.Receiver}, "username": {&user, &q.Username}} {
			if cmd.Flags().Changed(flag) {
				*to.field = to.value
			}
		}
		if q.Publisher == nil && q.Receiver == nil {
			return errors.New("name the client that publishes (--from), the one that should get the message (--to), or both")
		}
		a, err := ask.Fetch[api.Explanation](s.Own.Explain(cmd.Context(), q))
		if err != nil {
			return err
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), a.Raw)
		}
		return s.showExplanation(cmd, a.Value)
	})
	f := c.Flags()
	f.StringVar(&from, "from", "", "client id of the publisher (`ID`)")
	f.StringVar(&to, "to", "", "client id of the receiver (`ID`)")
	f.StringVar(&user, "username", "", "user name of the publisher, where it is not connected (`NAME`)")
	f.IntVar(&qos, "qos", 0, "QoS of the message")
	f.IntVar(&size, "size", 0, "`BYTES` of its payload")
	f.BoolVar(&retain, "retain", false, "it is to be retained")
	return c
}

func (s *session) showExplanation(cmd *cobra.Command, e api.Explanation) error {
	p := s.printer(cmd)
	result, advice := "", ""
	for _, step := range e.Steps {
		sign := map[api.StepOutcome]string{api.StepOutcomePasses: "ok", api.StepOutcomeEnds: "END", api.StepOutcomeUnsure: "?", api.StepOutcomeNote: "-"}[step.Outcome]
		what := step.Message
		if step.Rule != nil {
			what += " [" + *step.Rule + "]"
		}
		if err := p.row(nil, sign, step.Stage, or(step.ClientId), or(step.Node), what); err != nil {
			return err
		}
		if step.Advice != nil && (step.Outcome == api.StepOutcomeEnds || advice == "") {
			advice = *step.Advice
		}
	}
	if err := p.end(); err != nil {
		return err
	}
	switch e.Arrives {
	case "yes":
		result = "such a message arrives"
	case "later":
		result = "such a message arrives later"
	case "no":
		result = "such a message does not arrive"
	default:
		result = "nobody can say for sure whether such a message arrives"
	}
	if err := s.say(cmd, "%s; clients that get it: %d", result, e.Receivers); err != nil || advice == "" {
		return err
	}
	return s.say(cmd, "what to do: %s", advice)
}
