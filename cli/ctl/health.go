package ctl

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/internal/healthcheck"
)

func (s *session) healthCommand() *cobra.Command {
	var live bool
	c := leaf("health", "Succeed only if the node is ready", func(cmd *cobra.Command, _ []string) error {
		state, err := healthcheck.FromEnvironment()
		if err != nil {
			return err
		}
		if live {
			state = healthcheck.Live
		}
		if err := s.where.CheckHealth(cmd.Context(), state); err != nil {
			return err
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), fmt.Appendf(nil, `{%q:true}`, state))
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), state)
		return err
	})
	c.Flags().BoolVar(&live, "live", false, "succeed if the node is running and not stuck, even if it is not ready")
	c.Annotations = map[string]string{offline: "yes"} // it must not wait for a node that is starting
	return c
}
