package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// addLags completes the copies of the homes that other nodes host, whose lag the asked node does not know. If the
// hosts cannot be asked, the lag stays unknown, so that the status still works in a cluster that is failing.
func (s *session) addLags(ctx context.Context, r *nodeapi.Replication) {
	a, err := apiclient.Fetch[lacewing.Nodes](s.Lacewing.ListNodes(ctx))
	if err != nil || a.Value.Replication == nil {
		return
	}
	for _, h := range a.Value.Replication.Homes {
		for i := range r.Homes {
			if home := &r.Homes[i]; home.Id == h.Id {
				home.Host, home.Term, home.State, home.UnderReplicated = h.Host, h.Term, nodeapi.HomeState(h.State), h.UnderReplicated
				home.Copies = make([]nodeapi.HomeCopy, len(h.Copies))
				for j, c := range h.Copies {
					home.Copies[j] = nodeapi.HomeCopy{Node: c.Node, Rack: c.Rack, Role: nodeapi.HomeCopyRole(c.Role), Up: c.Up, Lag: c.Lag}
				}
			}
		}
	}
}

// hasCopies reports whether any home has more than one copy.
func hasCopies(r *nodeapi.Replication) bool {
	if r == nil {
		return false
	}
	for _, h := range r.Homes {
		if len(h.Copies) > 1 {
			return true
		}
	}
	return false
}

// withReplication replaces the replication field of a cluster status, and preserves fields that this release does not
// know.
func withReplication(status json.RawMessage, r *nodeapi.Replication) (json.RawMessage, error) {
	var fields map[string]json.RawMessage
	err := json.Unmarshal(status, &fields)
	if err == nil {
		fields["replication"], err = json.Marshal(r)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid response from the node: %w", err)
	}
	return json.Marshal(fields)
}

// printReplication prints the part of "cluster status" below the table of nodes.
func (s *session) printReplication(cmd *cobra.Command, node string, r *nodeapi.Replication) error {
	out := cmd.OutOrStdout()
	copies := fmt.Sprintf("%d copies of each home", r.Copies)
	if r.Copies == 1 && hasCopies(r) {
		copies = "being reduced to one copy of each home"
	} else if r.Copies == 1 {
		copies = "off"
	}
	if _, err := fmt.Fprintf(out, "\nreplication: %s (cluster.replication.copies = %s)\n", copies, clean(r.Setting)); err != nil {
		return err
	}
	if r.Copies > 1 || hasCopies(r) {
		p := s.table(cmd, "", "HOME", "HOST", "STATE", "COPY", "RACK", "ROLE", "REACHABLE", "LAG")
		for _, h := range r.Homes {
			state := string(h.State)
			if h.UnderReplicated {
				state += ",under-replicated"
			}
			for _, c := range h.Copies {
				reachable := "no"
				if c.Up {
					reachable = "yes"
				}
				if err := p.row(c, h.Owner, orDash(&h.Host), state, c.Node, orDash(&c.Rack), c.Role, reachable, orDash(c.Lag)); err != nil {
					return err
				}
			}
		}
		if err := p.end(); err != nil {
			return err
		}
	}
	for _, h := range r.Homes {
		if h.Wait != nil {
			if _, err := fmt.Fprintln(out, clean(h.Wait.Message)); err != nil {
				return err
			}
		}
	}
	noteShortages(cmd, r)
	_, err := fmt.Fprintln(out, stopVerdict(node, r))
	return err
}

// stopVerdict says whether it is safe to stop a node, and why not.
func stopVerdict(node string, r *nodeapi.Replication) string {
	lines := []string{"it is safe to stop " + clean(node)}
	if !r.SafeToStop {
		lines[0] = "it is not safe to stop " + clean(node) + ":"
		for _, reason := range r.Reasons {
			lines = append(lines, "  "+clean(reason))
		}
	}
	return strings.Join(lines, "\n")
}

// noteShortages prints what the other nodes would lack. That is only a warning, because raising a limit can take a rolling restart.
func noteShortages(cmd *cobra.Command, r *nodeapi.Replication) {
	for _, shortage := range orZero(r.Shortages) {
		note(cmd, "warning: %s", shortage.Message)
	}
}

// noteFailedReloads warns of the files that a node has rejected, because it needs them when it starts.
func (s *session) noteFailedReloads(cmd *cobra.Command, node string) {
	alarms, _ := apiclient.Fetch[[]v3.AlarmRow](s.V3.ListNodeAlarms(cmd.Context(), node)) // the verdict does not depend on them
	for _, a := range alarms.Value {
		if d, _ := alarm.Lookup(a.Id); d == alarm.ReloadFailed {
			note(cmd, "warning: the node may not be ready after a restart: %s", a.Summary)
		}
	}
}

func (s *session) safeToStopCommand() *cobra.Command {
	var wait time.Duration
	c := leaf("safe-to-stop", "Check that this node can stop without making sessions unavailable", func(cmd *cobra.Command, _ []string) error {
		deadline := time.Now().Add(wait)
		for {
			a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(cmd.Context()))
			r := a.Value.Replication
			switch {
			case err != nil:
				return err
			case r == nil:
				return fmt.Errorf("%s has not reported the state of its replication", a.Value.Node)
			case r.SafeToStop:
				noteShortages(cmd, r)
				s.noteFailedReloads(cmd, a.Value.Node)
				return s.report(cmd, "%s", stopVerdict(a.Value.Node, r))
			case !time.Now().Before(deadline):
				noteShortages(cmd, r)
				return errors.New(stopVerdict(a.Value.Node, r))
			}
			select {
			case <-cmd.Context().Done():
				return cmd.Context().Err()
			case <-time.After(min(500*time.Millisecond, time.Until(deadline))):
			}
		}
	})
	c.Long = c.Short + ".\n\nThe command succeeds if every home keeps a quorum of current copies without this node. Otherwise it prints the\nreasons and fails. Run it before each step of a rolling restart.\n\nIt also warns if the other nodes lack the memory, the disk space or the connections for the load of this node, and\nif this node has rejected a file that it needs to start. A warning does not change the exit code."
	c.Example = "  lacewing ctl cluster safe-to-stop --wait 5m"
	DurationVar(c.Flags(), &wait, "wait", "how long to wait for it to become safe")
	return c
}
