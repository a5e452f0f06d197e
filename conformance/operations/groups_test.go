package operations

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// groupMember is a connected client that has subscribed to the state of the controller.
type groupMember struct {
	*testclient.Client
	name string
}

// startOwners starts a cluster in which the group seller has the controller sn1.
func startOwners(t *testing.T) (cl *clustertest.Cluster, leader, follower, other *clustertest.Node) {
	cl, leader, follower, other = startThree(t, clustertest.OneCopy, "zone.external.acl_wide_filters=on")
	leader.MustCtl("acl", "all-clients", "set", "allow publish hp/${username}/state")
	leader.MustCtl("acl", "group", "set", "seller", "allow subscribe hp/sn1/state", "allow publish no-retain hp/sn1/cmd")
	leader.MustCtl("acl", "group", "set", "buyer", "allow subscribe hp/sn2/state")
	return cl, leader, follower, other
}

func connectMember(t *testing.T, n *clustertest.Node, name string) groupMember {
	m := groupMember{n.Connect(name, withUsername(name)), name}
	testkit.Must(t, m.Subscribe("hp/+/state", 0))
	return m
}

// wantAccess checks whether members receive the state of the controller, and may command it. QoS 0 needs no quorum.
func wantAccess(t *testing.T, controller *testclient.Client, want map[groupMember]bool) {
	t.Helper()
	testkit.Must(t, controller.Publish("hp/sn1/state", 0, false, "21"))
	time.Sleep(100 * time.Millisecond) // simulated
	for m, hasAccess := range want {
		receives := false
		select {
		case _, receives = <-m.Messages():
		default:
		}
		if commands := m.Publish("hp/sn1/cmd", 1, false, "heat") == nil; receives != hasAccess || commands != hasAccess {
			t.Errorf("%s: got receives=%t and commands=%t, want %t", m.name, receives, commands, hasAccess)
		}
	}
}

func TestSaleAppliesOnAllNodesWhenItReturns(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		_, leader, follower, other := startOwners(t)
		leader.MustCtl("acl", "group", "join", "ann", "seller")
		leader.MustCtl("acl", "group", "join", "bob", "buyer")
		ann, bob, controller := connectMember(t, follower, "ann"), connectMember(t, other, "bob"), other.Connect("sn1", withUsername("sn1"))
		wantAccess(t, controller, map[groupMember]bool{ann: true, bob: false})
		if ann.Publish("hp/sn1/cmd", 1, true, "heat") == nil {
			t.Error("a retained command was accepted")
		}
		leader.WantCtl(`no longer allowed by group "seller"`, "acl", "group", "move", "seller", "buyer", "hp/sn1/#", "--dry-run")
		wantAccess(t, controller, map[groupMember]bool{ann: true, bob: false})
		leader.MustCtl("acl", "group", "move", "seller", "buyer", "hp/sn1/#")
		wantAccess(t, controller, map[groupMember]bool{ann: false, bob: true})
	})
}

func TestMembershipExpiresWithoutAQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, _, alone := startOwners(t)
		until := time.Now().Add(5 * time.Second).Truncate(time.Second)
		leader.MustCtl("acl", "group", "join", "ann", "seller")
		for i := range 5 { // with so many groups, decisions are cached
			leader.MustCtl("acl", "group", "set", fmt.Sprint(i))
		}
		leader.MustCtl("acl", "group", "join", "installer", "seller", "0", "1", "2", "3", "4", "--until", fmt.Sprint(until.Unix()))
		ann, installer, controller := connectMember(t, alone, "ann"), connectMember(t, alone, "installer"), alone.Connect("sn1", withUsername("sn1"))
		time.Sleep(time.Until(until) - 300*time.Millisecond) // simulated
		wantAccess(t, controller, map[groupMember]bool{ann: true, installer: true})
		cutOff(cl, alone)
		time.Sleep(time.Until(until) + time.Millisecond)
		wantAccess(t, controller, map[groupMember]bool{ann: true, installer: false})

		cl.Site.Heal()
		time.Sleep(5 * time.Minute)
		for _, n := range cl.Nodes {
			if view := n.Running().Services().Cluster.Store.View(); len(view.MembershipsOf("installer")) > 0 || !view.AccessList("installer").Confines() {
				t.Errorf("%s has the memberships %v and the list %+v", n.Name, view.MembershipsOf("installer"), view.AccessList("installer"))
			}
		}
	})
}
