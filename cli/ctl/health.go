package ctl

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// healthVariable selects the check where the command line is fixed, as in the HEALTHCHECK of the image.
const healthVariable = "LACEWING_HEALTH_CHECK"

func (s *session) healthCommand() *cobra.Command {
	var live bool
	c := leaf("health", "Succeed only if the node is ready", func(cmd *cobra.Command, _ []string) error {
		switch value := strings.ToLower(strings.TrimSpace(os.Getenv(healthVariable))); value {
		case "", "ready":
		case "live":
			live = true
		default:
			return fmt.Errorf("%s is %q; set it to ready or live", healthVariable, value)
		}
		check, state := s.where.CheckReady, "ready"
		if live {
			check, state = s.where.CheckLive, "live"
		}
		if err := check(cmd.Context()); err != nil {
			return fmt.Errorf("the node is not %s: %w", state, err)
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), fmt.Appendf(nil, `{%q:true}`, state))
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), state)
		return err
	})
	c.Flags().BoolVar(&live, "live", false, "succeed if the node is running and not stuck, even if it is not ready")
	c.Annotations = map[string]string{offline: "yes"} // it must not wait for a node that is starting
	return c
}
