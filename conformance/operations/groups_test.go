package operations

import (
	"fmt"
	"strings"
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

// The installer's session is offline on one node while its membership ends.
func TestOfflineMemberQueuesNothingBetweenItsVisits(t *testing.T) {
	leave := func(n *clustertest.Node) { n.MustCtl("acl", "group", "leave", "installer", "seller") }
	for name, end := range map[string]func(cl *clustertest.Cluster, leader, home *clustertest.Node, publish func()){
		"its membership expires": func(_ *clustertest.Cluster, leader, _ *clustertest.Node, publish func()) {
			leader.MustCtl("acl", "group", "join", "installer", "seller", "--until", "2s")
			time.Sleep(3 * time.Second) // simulated
			publish()
		},
		"its node is down": func(cl *clustertest.Cluster, leader, home *clustertest.Node, publish func()) {
			cl.Kill(home)
			leave(leader)
			publish()
			cl.Start(home)
			cl.AwaitServing(cl.Nodes...)
			publish()
		},
		"its node is lost": func(cl *clustertest.Cluster, leader, home *clustertest.Node, publish func()) {
			cl.Kill(home)
			publishing := make(chan struct{})
			go func() { // while the request waits for the lost node
				defer close(publishing)
				time.Sleep(500 * time.Millisecond) // simulated
				publish()
			}()
			leave(leader)
			<-publishing
			leader.AwaitHomeCount(2)
			publish()
		},
		"its session has moved": func(_ *clustertest.Cluster, leader, home *clustertest.Node, publish func()) {
			home.MustCtl("cluster", "drain")
			home.AwaitDrained()
			leave(leader)
			publish()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				var copies []string
				if name == "its node is down" {
					copies = append(copies, clustertest.OneCopy)
				}
				cl, leader, home, _ := startThree(t, copies...)
				leader.MustCtl("acl", "group", "set", "seller", "allow subscribe hp/sn1/state")
				leader.MustCtl("acl", "group", "join", "installer", "seller")
				app, controller := home.Connect("app", withUsername("installer"), clustertest.Persistent), leader.Connect("sn1")
				testkit.Must(t, app.Subscribe("hp/sn1/state", 1))
				app.Leave()
				testkit.Must(t, controller.Publish("hp/sn1/state", 1, false, "first visit"))
				time.Sleep(time.Second) // simulated

				end(cl, leader, home, func() {
					if err := controller.Publish("hp/sn1/state", 1, false, "between"); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Second) // simulated
				})
				leader.MustCtl("acl", "group", "join", "installer", "seller")
				testkit.Must(t, controller.Publish("hp/sn1/state", 1, false, "second visit"))
				app = leader.Connect("app", withUsername("installer"), clustertest.Persistent)
				for _, want := range []string{"first visit", "second visit"} {
					if m, err := app.Message(); err != nil || string(m.Payload) != want {
						t.Fatalf("got %q and %v, want %q", m.Payload, err, want)
					}
				}
			})
		})
	}
}

func TestCleanupOfASaleCanBeFinishedLater(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, follower, other := startOwners(t)
		leader.MustCtl("acl", "all-clients", "set", "allow all hp/${username}/#")
		device := other.Connect("controller", withUsername("sn1"), clustertest.Persistent)
		testkit.Must(t, device.Subscribe("hp/sn1/cmd", 1))
		for _, name := range []string{"hp/sn1/state", "hp/sn1/log"} {
			testkit.Must(t, device.Publish(name, 1, true, "of the seller"))
		}
		device.Leave()
		sender := follower.Connect("sender", withUsername("sn1"))
		testkit.Must(t, sender.Publish("hp/sn1/cmd", 1, false, "heat"))
		sender.Leave()
		time.Sleep(time.Second) // simulated
		sale := []string{"acl", "group", "move", "seller", "buyer", "hp/sn1/#", "--end-sessions", "sn1", "--delete-retained", "hp/sn1/#"}
		leader.WantCtl("would delete 1 session with 1 queued message, and 2 retained messages", append(sale, "--dry-run")...)

		testkit.Must(t, cl.Stop(other))
		out, err := leader.Ctl(sale...)
		_, command, _ := strings.Cut(fmt.Sprint(out, err), "to finish, run: lacewing ctl ")
		if command, _, _ = strings.Cut(command, "\n"); command == "" {
			t.Fatalf("a sale without the device's node: got %q and %v", out, err)
		}
		cl.Start(other)
		cl.AwaitServing(cl.Nodes...)
		newer := follower.Connect("newer", withUsername("sn1"), clustertest.Persistent)
		testkit.Must(t, newer.Publish("hp/sn1/state", 1, true, "of the buyer"))
		time.Sleep(time.Second) // simulated
		leader.WantCtl("deleted 1 session with 1 queued message", strings.Fields(strings.ReplaceAll(command, "'", ""))...)

		time.Sleep(time.Second) // simulated
		for _, n := range cl.Nodes {
			e := n.Running().Services().Cluster.Engine
			if _, exists := e.Session("controller"); exists || e.RetainedOf("hp/sn1/log") != nil || e.RetainedOf("hp/sn1/state") == nil {
				t.Errorf("%s has the session: %t, the log %v and the state %v", n.Name, exists, e.RetainedOf("hp/sn1/log"), e.RetainedOf("hp/sn1/state"))
			}
		}
		testkit.Must(t, newer.Publish("hp/sn1/state", 1, false, "it is still connected"))
	})
}

func TestOfflineMemberQueuesWhileTheClockIsUnset(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, home, _ := startThree(t, clustertest.OneCopy)
		restart := func(offset time.Duration) {
			cl.Kill(home)
			home.Machine.ClockOffset = offset
			cl.Start(home)
			cl.AwaitServing(cl.Nodes...)
		}
		leader.MustCtl("acl", "group", "set", "seller", "allow subscribe hp/sn1/state")
		leader.MustCtl("acl", "group", "join", "installer", "seller", "--until", "24h")
		app := home.Connect("app", withUsername("installer"), clustertest.Persistent)
		testkit.Must(t, app.Subscribe("hp/sn1/state", 1))
		app.Leave()
		time.Sleep(time.Second) // simulated

		restart(time.Until(time.Unix(100, 0)))
		testkit.Must(t, home.Connect("sn1").Publish("hp/sn1/state", 1, false, "in 1970"))
		restart(0)
		if m, err := home.Connect("app", withUsername("installer"), clustertest.Persistent).Message(); err != nil || string(m.Payload) != "in 1970" {
			t.Fatalf("got %q and %v", m.Payload, err)
		}
	})
}
