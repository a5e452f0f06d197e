package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

func (s *session) clusterCommand() *cobra.Command {
	var force, forceDrain, forceRecover, now, stop, undo bool
	join := leaf("join <node>", "Join this node to another node's cluster", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterJoin(cmd.Context(), nodeapi.ClusterJoin{Node: args[0], Force: &force}))
		if err == nil {
			err = s.awaitRestart(cmd.Context(), a.Value)
		}
		if err != nil {
			return err
		}
		return s.report(cmd, "%s joined the cluster, which now has %s", a.Value.Node, count(len(a.Value.Members), "node"))
	})
	join.Flags().BoolVar(&force, "force", false, "discard this node's users, API keys, bans and runtime configuration changes")
	recoverAlone := leaf("recover", "Make this node a single-node cluster after the quorum is permanently lost", func(cmd *cobra.Command, _ []string) error {
		if undo {
			return s.undoRecovery(cmd)
		}
		a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterRecover(cmd.Context(), nodeapi.ClusterRecover{Force: forceRecover}))
		if forceRecover && (errors.Is(err, apiclient.ErrNoAnswer) || errors.Is(err, io.ErrUnexpectedEOF)) {
			a.Value, err = s.confirmRecovery(cmd.Context(), err)
		}
		if err == nil {
			err = s.awaitOwnHome(cmd.Context(), a.Value)
		}
		if err != nil {
			return err
		}
		return s.report(cmd, "%s is now a single-node cluster; the other nodes must not return with their old data", a.Value.Node)
	})
	recoverAlone.Flags().BoolVar(&forceRecover, "force", false, "confirm that the other nodes will never return with their data")
	recoverAlone.Flags().BoolVar(&undo, "undo", false, "return a node that another node's recovery has retired to its former cluster")
	leave := leaf("leave", "Drain this node and remove it from the cluster", func(cmd *cobra.Command, _ []string) error {
		if !now {
			if err := s.drain(cmd); err != nil {
				return err
			}
		}
		a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterLeave(cmd.Context(), nodeapi.ClusterLeave{Now: &now}))
		if err == nil {
			err = s.awaitRestart(cmd.Context(), a.Value)
		}
		if err != nil {
			return err
		}
		alone := "run: lacewing ctl cluster standalone"
		if isTiebreaker(a.Value) {
			alone = "run lacewing ctl cluster standalone, remove cluster.role, and restart it"
		}
		return s.report(cmd, "%s left the cluster and serves no clients; to add it again, run: lacewing ctl cluster join NODE; "+
			"to use it by itself, %s", a.Value.Node, alone)
	})
	leave.Flags().BoolVar(&now, "now", false, "leave without draining; without replication, the sessions and messages on this node are lost to the cluster")
	drain := leaf("drain", "Move this node's sessions to other nodes and stop accepting clients", func(cmd *cobra.Command, _ []string) error {
		if stop {
			a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrainStop(cmd.Context()))
			if err != nil {
				return err
			}
			if isTiebreaker(a.Value) {
				return s.report(cmd, "%s is no longer drained; as a tiebreaker, it accepts no clients", a.Value.Node)
			}
			return s.report(cmd, "%s is accepting clients", a.Value.Node)
		}
		if forceDrain {
			return s.forceDrain(cmd)
		}
		if err := s.drain(cmd); err != nil {
			return err
		}
		return s.report(cmd, "the node is drained and refuses clients; to end the drain, run: lacewing ctl cluster drain --stop")
	})
	drain.Flags().BoolVar(&stop, "stop", false, "end the drain and accept clients again")
	drain.Flags().BoolVar(&forceDrain, "force", false, "drain even if no other node serves clients, and do not wait")
	return group("cluster", "Manage the cluster's membership",
		leaf("status", "Show the cluster's nodes and the copies of their sessions", s.clusterStatus),
		s.safeToStopCommand(),
		join,
		drain,
		leave,
		leaf("force-leave <node>", "Remove a node that is permanently down from the cluster", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Control.ClusterForceLeave(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.report(cmd, "removed %s from the cluster", args[0])
		}),
		recoverAlone,
		leaf("standalone", "Turn a node that has left its cluster into a standalone broker", s.clusterStandalone),
	)
}

// isTiebreaker reports whether the node that has returned a status has that role.
func isTiebreaker(st nodeapi.ClusterStatus) bool {
	return slices.ContainsFunc(st.Members, func(m nodeapi.ClusterMember) bool { return m.Name == st.Node && m.Tiebreaker })
}

func (s *session) undoRecovery(cmd *cobra.Command) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterRecover(cmd.Context(), nodeapi.ClusterRecover{Undo: new(true)}))
	if err != nil {
		return err
	}
	return s.report(cmd, "%s is a member of its former cluster again; repeat this on the other retired nodes", a.Value.Node)
}

func (s *session) clusterStandalone(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStandalone(cmd.Context()))
	if err == nil {
		err = s.awaitRestart(cmd.Context(), a.Value)
	}
	if err != nil {
		return err
	}
	rest := ""
	if isTiebreaker(a.Value) {
		rest = "; it serves clients once you remove cluster.role and restart it"
	}
	return s.report(cmd, "%s is now a standalone broker; the plugin bridge_mqtt is unloaded, so that it takes no remote session from the cluster%s", a.Value.Node, rest)
}

// restartTimeout is how long a node may take to restart after it has joined or left a cluster.
const restartTimeout = 2 * time.Minute

// awaitRestart waits until a node responds again, if its status announces a restart.
func (s *session) awaitRestart(ctx context.Context, st nodeapi.ClusterStatus) error {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	for st.Restarting != nil && *st.Restarting {
		select {
		case <-ctx.Done():
			return fmt.Errorf("the membership of %s has changed, but the node has not finished its restart; check its log: %w", st.Node, ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
		if a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx)); err == nil { // it is unreachable for a moment
			st = a.Value
		}
	}
	return nil
}

// confirmRecovery finds out whether a recovery has succeeded whose response was cut off. A recovered node restarts, and a busy one can do
// so before it has answered.
func (s *session) confirmRecovery(ctx context.Context, cause error) (nodeapi.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	for {
		a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx))
		switch {
		case err == nil && len(a.Value.Members) == 1:
			return a.Value, nil
		case err == nil:
			return a.Value, fmt.Errorf("the recovery was interrupted, and the node is still a member of its cluster: %w", cause)
		case !periodic.Sleep(ctx, 100*time.Millisecond):
			return a.Value, fmt.Errorf("the node has not answered, so the result of the recovery is unknown; check its log and lacewing ctl cluster status: %w", cause)
		}
	}
}

// awaitOwnHome waits until a recovered node serves its sessions without the votes of the lost nodes. It restarts for that.
func (s *session) awaitOwnHome(ctx context.Context, st nodeapi.ClusterStatus) error {
	needsOthers := func(h nodeapi.Home) bool {
		hasLostCopy := slices.ContainsFunc(h.Copies, func(c nodeapi.HomeCopy) bool { return !c.Up }) // replacements may have copies already
		return h.Owner == st.Node && (h.State == nodeapi.HomeDown || (h.State == nodeapi.HomeServing && hasLostCopy))
	}
	for since := time.Now(); st.Replication != nil && slices.ContainsFunc(st.Replication.Homes, needsOthers); {
		if time.Since(since) > restartTimeout {
			return fmt.Errorf("%s is now a single-node cluster, but does not serve its persistent sessions yet; check its log and lacewing ctl alerts", st.Node)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
		if a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx)); err == nil { // it is unreachable while it restarts
			st = a.Value
		}
	}
	return nil
}

// forceDrain starts a drain without waiting for it, because the sessions may have nowhere to go.
func (s *session) forceDrain(cmd *cobra.Command) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(cmd.Context()))
	if err == nil {
		err = apiclient.Do(s.Lacewing.ForceDrainNode(cmd.Context(), a.Value.Node))
	}
	if err != nil {
		return err
	}
	return s.report(cmd, "the node refuses clients, and its sessions move when another node can take them; to accept clients again, run: lacewing ctl cluster drain --stop")
}

// drainStallTimeout is how long a drain may make no progress before it is canceled.
const drainStallTimeout = 60 * time.Second

// drain starts moving the node's sessions to other nodes, prints the progress, and waits until it is done. If the
// drain is interrupted or stalls, the node accepts clients again.
func (s *session) drain(cmd *cobra.Command) (err error) {
	ctx := cmd.Context()
	if _, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrain(ctx)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_, failed := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterDrainStop(context.WithoutCancel(ctx)))
			err = errors.Join(err, failed)
		}
	}()
	lastLine, least, sessions, lastProgress := "", -1, 0, time.Now()
	for {
		a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx))
		d := a.Value.Drain
		switch {
		case err != nil:
			return err
		case d == nil:
			return errors.New("the drain was stopped by another command")
		case d.Done:
			if d.Note != nil {
				_, err = fmt.Fprintln(cmd.ErrOrStderr(), clean(*d.Note))
			}
			return err
		}
		line := fmt.Sprintf("remaining: %s, %s for other nodes, %s", count(d.Sessions, "session"), count(d.Messages, "message"), count(d.Delayed, "delayed message"))
		if d.Note != nil {
			line += ": " + *d.Note
		}
		if line != lastLine {
			lastLine = line
			if _, err := fmt.Fprintln(cmd.ErrOrStderr(), clean(line)); err != nil {
				return err
			}
		}
		// A session that moves can leave many messages to be copied.
		if left := d.Sessions + d.Messages + d.Delayed; least < 0 || left < least || d.Sessions < sessions {
			least, sessions, lastProgress = left, d.Sessions, time.Now()
		} else if time.Since(lastProgress) > drainStallTimeout {
			return fmt.Errorf("the drain made no progress for %v and was canceled (%s); to leave anyway and lose what remains, run: lacewing ctl cluster leave --now", drainStallTimeout, line)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (s *session) clusterStatus(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(cmd.Context()))
	if err != nil {
		return err
	}
	st := a.Value
	if hasCopies(st.Replication) {
		s.addLags(cmd.Context(), st.Replication)
		if a.Raw, err = withReplication(a.Raw, st.Replication); err != nil {
			return err
		}
	}
	if s.json {
		return printJSON(cmd.OutOrStdout(), a.Raw)
	}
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
	p := s.table(cmd, "", "NODE", "ROLE", "STATE", "ADDRESS", "VERSION", "LEVEL", "LINK", "DOWN SINCE")
	for _, m := range st.Members {
		state, link, since := "running", "", ""
		if !m.Running {
			state = "down"
		} else if m.Aside != nil {
			state = "aside"
		} else if m.State != nil && *m.State != string(gate.Serving) && *m.State != string(gate.Voting) {
			state = *m.State
		}
		if m.Link != nil {
			link = string(*m.Link)
		}
		if m.DownSince != nil {
			since = m.DownSince.Local().Format("2006-01-02 15:04:05")
		}
		role := string(m.Role)
		if m.Tiebreaker {
			role += ",tiebreaker"
		}
		if err := p.row(m, m.Name, role, state, m.Address, m.Version, m.Level, link, since); err != nil {
			return err
		}
	}
	if err := p.end(); err != nil {
		return err
	}
	if err := s.printNetwork(cmd, st.Members); err != nil {
		return err
	}
	if st.Replication == nil || len(st.Members) < 2 && !hasCopies(st.Replication) {
		return nil
	}
	return s.printReplication(cmd, st.Node, st.Replication)
}

// printNetwork prints what the node has measured about the network to each other member.
func (s *session) printNetwork(cmd *cobra.Command, members []nodeapi.ClusterMember) error {
	if !slices.ContainsFunc(members, func(m nodeapi.ClusterMember) bool { return m.Network != nil }) {
		return nil
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout()); err != nil {
		return err
	}
	duration := func(millis *float64) string {
		if millis == nil {
			return "-"
		}
		d := time.Duration(*millis * float64(time.Millisecond))
		if d.Abs() >= time.Second {
			d = d.Round(100 * time.Millisecond)
		}
		return d.Round(100 * time.Microsecond).String()
	}
	rate := func(bytes float64) string { return bytesize.Format(int64(bytes)) + "/s" }
	p := s.table(cmd, "", "PEER", "ROUND TRIP", "SENT", "RECEIVED", "QUEUE AGE", "CLOCK OFFSET")
	for _, m := range members {
		k := m.Network
		if k == nil {
			continue
		}
		if err := p.row(m, m.Name, duration(k.RoundTripMs), rate(k.SentRate), rate(k.ReceivedRate), duration(&k.QueueAgeMs), duration(k.ClockOffsetMs)); err != nil {
			return err
		}
	}
	return p.end()
}
