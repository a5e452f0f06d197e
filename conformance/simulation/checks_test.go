package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// finalChecks run after each scenario, when the cluster has settled and the traffic has stopped. A check reports a violation with
// Ledger.Broken, or waits for its condition with world.await.
var finalChecks = []func(*world){
	(*world).checkDeliveries, (*world).checkNewSubscriptions, (*world).checkStatusReports, (*world).checkWills,
	(*world).checkStream, (*world).checkRetained, (*world).checkAlarmsClear,
}

// checkDeliveries requires that each subscriber gets all acknowledged messages. The ledger checks order and duplicates on arrival.
func (w *world) checkDeliveries() {
	w.ledger.AwaitDeliveries(w.devices.audiences, time.Now(), time.Now().Add(load.Timeout))
}

// checkNewSubscriptions requires the same of the session that subscribes after each move.
func (w *world) checkNewSubscriptions() {
	d := w.devices
	w.await("the messages for new subscriptions arrive", func() error {
		if len(d.owedToNomad) == 0 {
			return nil
		}
		d.visitNomad(w.members[0].address(mqttPort), func(*testclient.Client) { time.Sleep(time.Second) })
		return fmt.Errorf("%v are missing", d.owedToNomad)
	})
}

// checkStream requires the same of a replay of the stream.
func (w *world) checkStream() {
	if w.recorded == nil {
		return
	}
	w.recorded.Filters[0].MinQoS = 2
	w.devices.run(w.devices.subscribe("replay", 5, w.recorded, "$replay/all/"))
	w.ledger.AwaitDeliveries([]*load.Audience{w.recorded}, time.Now(), time.Now().Add(load.Timeout))
}

// repairTime is the time in which the nodes repair the retained messages that a fault has made them miss: two comparisons.
const repairTime = 11 * time.Second

// checkRetained requires that a new subscription gets the current retained messages on each node.
func (w *world) checkRetained() {
	time.Sleep(time.Second) // a retained message is forwarded after its acknowledgment
	time.Sleep(time.Until(w.recovered.Add(repairTime)))
	for _, m := range w.members {
		for _, prefix := range []string{"settings/", "state/"} {
			testkit.Must(w.t, load.Observe(w.ledger, m.address(mqttPort), w.devices.login, prefix, nil))
		}
	}
}

// checkAlarmsClear requires that no alarm outlasts its cause.
func (w *world) checkAlarmsClear() {
	for _, m := range w.members {
		w.await(m.String()+" has no alarm", func() error {
			for _, a := range m.process.node.Load().Engine().Alarms().List() {
				if a.Severity == alarm.Critical || a.Severity == alarm.Error {
					return fmt.Errorf("%s: %s", a.ID, a.Summary)
				}
			}
			return nil
		})
	}
}

// checkPlannedAlarms requires that a node has raised no critical alarm, unless there was a fault. Metadata can really fall behind
// on a slow link, and its alarm then names the true cause.
func (m *machine) checkPlannedAlarms(n *node.Node) {
	if m.w.faulted.Load() {
		return
	}
	alarms := n.Engine().Alarms()
	for _, a := range append(alarms.History(), alarms.List()...) {
		if a.Severity == alarm.Critical && !(a.ID == alarm.MetadataStale.ID() && m.wasSlow.Load()) {
			m.w.ledger.Broken("%s: planned work raised the critical alarm %s at %s: %s", m, a.ID, formatTime(a.RaisedAt), a.Summary)
			return
		}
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
	if len(s.Members) != len(w.members) || len(s.Replication.Homes) != len(w.members) ||
		slices.ContainsFunc(s.Members, isUnlinked) || slices.ContainsFunc(s.Replication.Homes, isUnsettled) {
		text, _ := json.Marshal(s) // it has been decoded from JSON
		return fmt.Errorf("the status is %s", text)
	}
	for command, want := range map[[2]string]bool{{"tenants", tenant}: w.hasTenant, {"streams", stream}: w.recorded != nil} {
		if out, err := m.ctl(command[0], "list"); err != nil || strings.Contains(out, command[1]) != want {
			return fmt.Errorf("the %s are %q (%v)", command[0], out, err)
		}
	}
	return m.checkReady()
}
