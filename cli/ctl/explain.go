package ctl

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) explainCommand() *cobra.Command {
	var from, to, user string
	var qos, size int
	var retain bool
	c := leaf("explain <topic>", "Explain whether and why a message would be delivered", func(cmd *cobra.Command, args []string) error {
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
			return errors.New("give the publisher with --from, the receiver with --to, or both")
		}
		a, err := apiclient.Fetch[api.Explanation](s.Lacewing.Explain(cmd.Context(), q))
		return s.show(cmd, a.Raw, err, func() error { return s.showExplanation(cmd, a.Value) })
	})
	f := c.Flags()
	f.StringVar(&from, "from", "", "client `ID` of the publisher")
	f.StringVar(&to, "to", "", "client `ID` of the receiver")
	f.StringVar(&user, "username", "", "`USERNAME` of the publisher, if it is not connected")
	f.IntVar(&qos, "qos", 0, "`QoS` of the message: 0, 1 or 2")
	f.IntVar(&size, "size", 1, "payload size in `BYTES`")
	f.BoolVar(&retain, "retain", false, "treat the message as retained")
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
		if err := p.row(nil, sign, step.Stage, orDash(step.ClientId), orDash(step.Node), what); err != nil {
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
		result = "the message would be delivered"
	case "later":
		result = "the message would be delivered later"
	case "no":
		result = "the message would not be delivered"
	default:
		result = "it is uncertain whether the message would be delivered"
	}
	if err := s.report(cmd, "%s; total receivers: %d", result, e.Receivers); err != nil || advice == "" {
		return err
	}
	return s.report(cmd, "what to do: %s", advice)
}
