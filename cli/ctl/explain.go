package ctl

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) explainCommand() *cobra.Command {
	var from, to, user, payload, digits string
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
		if cmd.Flags().Changed("payload") || cmd.Flags().Changed("payload-hex") {
			binary, err := hex.DecodeString(digits)
			if err != nil {
				return fmt.Errorf("--payload-hex must be pairs of hexadecimal digits, such as 41AD999A: %w", err)
			}
			binary = append(binary, payload...)
			q.Payload, q.Base64, size = new(base64.StdEncoding.EncodeToString(binary)), true, len(binary)
		}
		a, err := apiclient.Fetch[api.Explanation](s.Lacewing.Explain(cmd.Context(), q))
		return s.show(cmd, a.Raw, err, func() error { return s.showExplanation(cmd, a.Value, q.Receiver == nil) })
	})
	f := c.Flags()
	f.StringVar(&from, "from", "", "client `ID` of the publisher")
	f.StringVar(&to, "to", "", "client `ID` of the receiver")
	f.StringVar(&user, "username", "", "`USERNAME` of the publisher, if it is not connected or its client ID is unknown")
	f.IntVar(&qos, "qos", 0, "`QoS` of the message: 0, 1 or 2")
	f.StringVar(&payload, "payload", "", "payload (`TEXT`) on which the validations and rules run")
	f.StringVar(&digits, "payload-hex", "", "binary payload in hexadecimal `DIGITS`")
	f.IntVar(&size, "size", 1, "payload size in `BYTES`")
	f.BoolVar(&retain, "retain", false, "treat the message as retained")
	c.MarkFlagsMutuallyExclusive("payload", "payload-hex", "size")
	return c
}

// showExplanation prints the steps and the verdict. isForAll says that no receiver was given, so that the verdict includes the connectors.
func (s *session) showExplanation(cmd *cobra.Command, e api.Explanation, isForAll bool) error {
	p := s.printer(cmd)
	for _, step := range e.Steps {
		sign := map[api.StepOutcome]string{api.StepOutcomePasses: "ok", api.StepOutcomeEnds: "END", api.StepOutcomeUnsure: "?", api.StepOutcomeNote: "-"}[step.Outcome]
		what := step.Message
		if step.Rule != nil {
			what += " [" + *step.Rule + "]"
		}
		if err := p.row(nil, sign, step.Stage, orDash(step.ClientId), orDash(step.Node), what); err != nil {
			return err
		}
		for _, line := range listDetails(step) {
			if err := p.row(nil, "", "", "", "", line); err != nil {
				return err
			}
		}
	}
	if err := p.end(); err != nil {
		return err
	}
	if err := s.report(cmd, "%s; total receivers: %d", describeDelivery(e, isForAll), e.Receivers); err != nil {
		return err
	}
	if len(e.Unchecked) > 0 {
		if err := s.report(cmd, "not checked: %s", strings.Join(e.Unchecked, "; ")); err != nil {
			return err
		}
	}
	shown := map[string]bool{}
	for _, step := range e.Steps {
		if step.Advice == nil || shown[*step.Advice] || e.Arrives == "no" && step.Outcome == api.StepOutcomeUnsure {
			continue
		}
		shown[*step.Advice] = true
		if err := s.report(cmd, "what to do: %s", *step.Advice); err != nil {
			return err
		}
	}
	return nil
}

// listDetails returns the lines below a step, which only admins get.
func listDetails(step api.Step) (lines []string) {
	if step.Condition != "" {
		lines = append(lines, "  condition not met: "+step.Condition)
	}
	for _, row := range step.Rows {
		lines = append(lines, "  row: "+row)
	}
	for _, text := range step.Details {
		lines = append(lines, "  "+text)
	}
	return lines
}

// describeDelivery says "would be delivered" only if every step has been checked.
func describeDelivery(e api.Explanation, isForAll bool) (text string) {
	isComplete := len(e.Unchecked) == 0
	switch {
	case e.Arrives == "no":
		return "the message would not be delivered"
	case e.Arrives == "yes" && isComplete:
		text = "the message would be delivered"
	case e.Arrives == "yes":
		text = "no checked step stops the message"
	case e.Arrives == "later" && isComplete:
		text = "the message would be delivered later"
	case e.Arrives == "later":
		text = "the message would be queued or delayed, and no checked step stops it"
	default:
		text = "delivery is uncertain"
	}
	var missed []string
	for _, c := range e.Connectors {
		if isForAll && c.Arrives == api.ConnectorMisses {
			missed = append(missed, string(c.Kind)+" "+c.Name)
		}
	}
	if len(missed) > 0 {
		text += ", but it would not reach " + strings.Join(missed, ", ")
	}
	return text
}
