package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) clusterCommand() *cobra.Command {
	var force, forceRecover, now, stop bool
	join := leaf("join <node>", "Join the cluster of a node, name@host[:port], and take over its metadata", func(cmd *cobra.Command, args []string) error {
		a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterJoin(cmd.Context(), nodeapi.ClusterJoin{Node: args[0], Force: &force}))
		if err != nil {
			return err
		}
		return s.say(cmd, "%s is a member of the cluster with %d others", a.Value.Node, len(a.Value.Members)-1)
	})
	join.Flags().BoolVar(&force, "force", false, "give up the users, applications, bans and configuration of this node")
	recoverAlone := leaf("recover", "Make a cluster of this node alone, after the majority is lost for good", func(cmd *cobra.Command, _ []string) error {
		a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterRecover(cmd.Context(), nodeapi.ClusterRecover{Force: forceRecover}))
		if err != nil {
			return err
		}
		return s.say(cmd, "%s is a cluster of its own; the other nodes must not come back with their data", a.Value.Node)
	})
	recoverAlone.Flags().BoolVar(&forceRecover, "force", false, "the other nodes are lost and will never come back with their data")
	leave := leaf("leave", "Give the sessions to the other nodes, leave the cluster and be alone, with empty metadata", func(cmd *cobra.Command, _ []string) error {
		if !now {
			if err := s.drain(cmd); err != nil {
				return err
			}
		}
		a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterLeave(cmd.Context(), nodeapi.ClusterLeave{Now: &now}))
		if err != nil {
			return err
		}
		return s.say(cmd, "%s is alone", a.Value.Node)
	})
	leave.Flags().BoolVar(&now, "now", false, "the cluster gives up the sessions and messages that are here")
	drain := leaf("drain", "Give the sessions to the other nodes and take no clients, until --stop or the end of the process", func(cmd *cobra.Command, _ []string) error {
		if stop {
			a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrainStop(cmd.Context()))
			if err != nil {
				return err
			}
			return s.say(cmd, "%s takes clients", a.Value.Node)
		}
		if err := s.drain(cmd); err != nil {
			return err
		}
		return s.say(cmd, "nothing is left here, and clients are sent elsewhere; cluster drain --stop lets them in again")
	})
	drain.Flags().BoolVar(&stop, "stop", false, "take clients again")
	return group("cluster", "Who is in the cluster",
		leaf("status", "Show the members, their roles, and who is down since when", s.clusterStatus),
		join,
		drain,
		leave,
		leaf("force-leave <node>", "Take a dead node out of the cluster", func(cmd *cobra.Command, args []string) error {
			if err := ask.Do(s.Control.ClusterForceLeave(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.say(cmd, "%s is no member any more", args[0])
		}),
		recoverAlone,
	)
}

// drainPatience is how long a drain may make no progress.
const drainPatience = 60 * time.Second

// drain has the node give its sessions away and waits until it has, and shows how far it is. If it is interrupted or does not get on, the node
// takes clients again.
func (s *session) drain(cmd *cobra.Command) (err error) {
	ctx := cmd.Context()
	if _, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrain(ctx)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_, failed := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrainStop(context.WithoutCancel(ctx)))
			err = errors.Join(err, failed)
		}
	}()
	said, least, moved := "", -1, time.Now()
	for {
		a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx))
		d := a.Value.Drain
		switch {
		case err != nil:
			return err
		case d == nil:
			return errors.New("somebody has stopped it")
		case d.Done && d.Delayed > 0:
			_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%d delayed messages stay here until all nodes are of this release\n", d.Delayed)
			return err
		case d.Done:
			return nil
		}
		line := fmt.Sprintf("%d sessions, %d messages for other nodes, %d delayed", d.Sessions, d.Messages, d.Delayed)
		if d.Note != nil {
			line += ": " + *d.Note
		}
		if line != said {
			said = line
			if _, err := fmt.Fprintln(cmd.ErrOrStderr(), clean(line)); err != nil {
				return err
			}
		}
		if left := d.Sessions + d.Messages + d.Delayed; least < 0 || left < least {
			least, moved = left, time.Now()
		} else if time.Since(moved) > drainPatience {
			return fmt.Errorf("no progress in %v, the node takes clients again: %s; what is here is given up by: ctl cluster leave --now", drainPatience, line)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (s *session) clusterStatus(cmd *cobra.Command, _ []string) error {
	a, err := ask.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(cmd.Context()))
	if err != nil {
		return err
	}
	if s.json {
		return printJSON(cmd.OutOrStdout(), a.Raw)
	}
	st := a.Value
	leader := "none"
	if st.Leader != nil {
		leader = *st.Leader
	}
	if _, err := fmt.Fprintf(cmd.OutOrStdout(), "cluster %s, %s: %s, leader %s\n", st.Cluster, st.Node, st.State, clean(leader)); err != nil {
		return err
	}
	if st.Note != nil {
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), clean(*st.Note)); err != nil {
			return err
		}
	}
	p := s.printer(cmd, "NODE", "ROLE", "STATE", "ADDRESS", "VERSION", "LEVEL", "LINK", "DOWN SINCE")
	for _, m := range st.Members {
		state, link, since := "running", "", ""
		if !m.Running {
			state = "down"
		}
		if m.Link != nil {
			link = string(*m.Link)
		}
		if m.DownSince != nil {
			since = m.DownSince.Local().Format("2006-01-02 15:04:05")
		}
		if err := p.row(m, m.Name, m.Role, state, m.Address, m.Version, m.Level, link, since); err != nil {
			return err
		}
	}
	return p.end()
}
