package simulation

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/node"
)

// checkAlarmsClear requires that no alarm outlasts its cause.
func (w *world) checkAlarmsClear() {
	for _, m := range w.members {
		w.await(m.String()+" has no alarm", func() error {
			for _, a := range m.Process.Node.Load().Engine().Alarms().List() {
				if a.Severity == alarm.Critical || a.Severity == alarm.Error {
					return fmt.Errorf("%s: %s", a.ID, a.Summary)
				}
			}
			return nil
		})
	}
}

// The critical alarms that a fault can cause. Any other one, such as of a split cluster or of different access rules, is always wrong here.
var (
	outageAlarms = []*alarm.Definition{
		alarm.AdoptionStalled, alarm.ClusterNoLeader, alarm.DiskHung, alarm.MetadataStale, alarm.NoServingNode, alarm.NotServing, alarm.StoreFailed,
	}
	lossAlarms = []*alarm.Definition{alarm.HomeLost, alarm.ReplicationForced, alarm.ReplicationContradicted, alarm.SessionsLost}
)

// checkPlannedAlarms requires that a node has raised no critical alarm, unless a fault explains it. Metadata can really fall behind
// on a slow link, and its alarm then names the true cause.
func (m *machine) checkPlannedAlarms(n *node.Node) {
	var allowed []*alarm.Definition
	if m.wasSlow.Load() {
		allowed = append(allowed, alarm.MetadataStale)
	}
	if m.w.faulted.Load() {
		allowed = append(allowed, outageAlarms...)
		if m.w.mayHaveLostData() {
			allowed = append(allowed, lossAlarms...)
		}
	}
	alarms := n.Engine().Alarms()
	for _, a := range append(alarms.History(), alarms.List()...) {
		id, _, _ := strings.Cut(a.ID, ".") // a subject can follow
		if a.Severity == alarm.Critical && !slices.ContainsFunc(allowed, func(d *alarm.Definition) bool { return d.ID() == id }) {
			m.w.t.Errorf("%s: no fault explains the critical alarm %s at %s: %s", m, a.ID, formatMoment(a.RaisedAt.Sub(bubbleStart)), a.Summary)
			return
		}
	}
}

// mayHaveLostData reports whether the faults have exceeded what the copies tolerate.
func (w *world) mayHaveLostData() (may bool) {
	w.history.update(func() { may = w.history.unreplicated || newTimeline(w.history).has(outage, 0, now()) })
	return may || w.damaged.Load()
}

// checkNode runs the checks that cover the whole life of a node. It is called when the node stops or is killed.
func (m *machine) checkNode(n *node.Node) {
	m.checkPlannedAlarms(n)
	m.checkTransfers(n)
	if _, clients := n.Engine().Clients(0, 0); n.IsTiebreaker() && clients > 0 {
		m.w.t.Errorf("the tiebreaker %s has %d clients", m, clients)
	}
}

// checkTransfers requires that the moves from a node have stayed within their budget. The last session that is admitted, and the
// messages that stubs forward, come on top of it; see engine/design/MOVE.md.
func (m *machine) checkTransfers(n *node.Node) {
	if s := n.Engine().TransferStats(); s.Peak > 2*s.Budget {
		m.w.t.Errorf("%s: the transfers of moves have taken %d bytes, with a budget of %d", m, s.Peak, s.Budget)
	}
}

// awaitSettled waits until every adoption and deletion has finished, and all nodes agree that the cluster is complete.
func (w *world) awaitSettled() {
	for _, m := range w.members {
		w.await("the cluster has settled on "+m.String(), func() error { return w.checkSettled(m) })
	}
}

func (w *world) checkSettled(m *machine) error {
	s, err := m.status()
	if err != nil {
		return err
	}
	isUnlinked := func(m api.ClusterMember) bool { return !m.Running || m.Link != nil && *m.Link != api.Up }
	isUnsettled := func(h api.Home) bool { return h.State != api.HomeServing || h.UnderReplicated }
	isReplicated := w.history.unreplicated || (len(s.Replication.Homes) == len(w.members) && !slices.ContainsFunc(s.Replication.Homes, isUnsettled))
	if len(s.Members) != len(w.members) || slices.ContainsFunc(s.Members, isUnlinked) || !isReplicated {
		text, _ := json.Marshal(s) // it has been decoded from JSON
		return fmt.Errorf("the status is %s", text)
	}
	for command, want := range map[[2]string]bool{{"tenants", tenant}: w.hasTenant, {"streams", stream}: w.recordedSince < never} {
		if out, err := m.ctl(command[0], "list"); err != nil || strings.Contains(out, command[1]) != want {
			return fmt.Errorf("the %s are %q (%v)", command[0], out, err)
		}
	}
	if n := m.Process.Node.Load(); m.isTiebreaker.Load() {
		if id := n.Store().NodeID(); n.Store().View().Liveness().Tiebreaker != id || n.Store().Leads() || n.Engine().GuestStatus().Sessions > 0 {
			return errors.New("the tiebreaker still does the work of a server")
		}
	}
	return m.CheckReady()
}
