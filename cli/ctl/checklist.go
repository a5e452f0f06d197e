package ctl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// The exit codes of checklist.
const (
	exitNotReady  = 1 // an item has failed
	exitUndecided = 2 // none has failed, but an item is unknown or the checklist could not run
)

// checklistLimits follows the items, so that nobody takes a pass for a proof.
const checklistLimits = `
The checklist tries a sample of users and topics. It cannot prove that your rules keep all devices apart, that
passwords and keys are secret, or that the network protects the console and the ports of load balancers.
`

func (s *session) checklistCommand() *cobra.Command {
	var skip []string
	c := leaf("checklist", "Check whether the cluster is ready for production", func(cmd *cobra.Command, _ []string) error {
		var params api.GetChecklistParams
		if len(skip) > 0 {
			params.Skip = &skip
		}
		a, err := apiclient.Fetch[api.Checklist](s.Lacewing.GetChecklist(cmd.Context(), &params))
		if err := s.show(cmd, a.Raw, err, func() error { return printChecklist(cmd.OutOrStdout(), a.Value) }); err != nil {
			return codedError{err, exitUndecided}
		}
		counts := map[api.ChecklistStatus]int{}
		for _, item := range a.Value.Items {
			counts[item.Status]++
		}
		summary := fmt.Sprintf("%d passed, %d failed, %d unknown, %d skipped",
			counts[api.ChecklistPassed], counts[api.ChecklistFailed], counts[api.ChecklistUnknown], counts[api.ChecklistSkipped])
		switch {
		case counts[api.ChecklistFailed] > 0:
			return codedError{errors.New("not ready for production: " + summary), exitNotReady}
		case !a.Value.Ready:
			return codedError{errors.New("the checklist is incomplete: " + summary), exitUndecided}
		case s.json:
			return nil
		}
		return s.report(cmd, "the checklist has passed: %s", summary)
	})
	c.Flags().StringSliceVar(&skip, "skip", nil, "do not check this `ITEM` or group; repeat the flag or use commas")
	return c
}

// printChecklist prints a line for each item, followed by its findings. A finding that many items share, such as a node that is down,
// is printed once.
func printChecklist(out io.Writer, list api.Checklist) error {
	var text strings.Builder
	printedUnder := map[string]string{} // the ID of the first item that has a finding
	for _, item := range list.Items {
		status := string(item.Status)
		if item.Status == api.ChecklistFailed || item.Status == api.ChecklistUnknown {
			status = strings.ToUpper(status)
		}
		fmt.Fprintln(&text, clean(fmt.Sprintf("%-8s %-18s %s", status, item.Id, item.Title)))
		var earlier []string
		for _, f := range item.Findings {
			lines := "         - " + clean(f.Message) + "\n"
			if len(f.Nodes) > 0 {
				lines += "           on:  " + clean(strings.Join(f.Nodes, ", ")) + "\n"
			}
			lines += "           fix: " + clean(f.Fix) + "\n"
			if id, isPrinted := printedUnder[lines]; isPrinted {
				earlier = append(earlier, "         - "+clean(f.Message)+" For the fix, see "+id+".\n")
			} else {
				printedUnder[lines] = item.Id
				text.WriteString(lines)
			}
		}
		text.WriteString(strings.Join(slices.Compact(earlier), ""))
	}
	if slices.ContainsFunc(list.Items, func(i api.ChecklistItem) bool { return i.Group == "security" && i.Status == api.ChecklistPassed }) {
		text.WriteString(checklistLimits)
	}
	_, err := io.WriteString(out, text.String())
	return err
}
