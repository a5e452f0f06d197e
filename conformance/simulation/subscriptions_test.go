package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These tests require that a message which is published after a SUBACK arrives, whichever link is broken.

// leaderFirst waits until a cluster of three nodes has settled, and returns its nodes.
func (w *world) leaderFirst() (leader, b, c *machine) {
	w.awaitSettled()
	status, err := w.members[0].status()
	testkit.Must(w.t, err)
	leader = w.members[slices.IndexFunc(w.members, func(m *machine) bool { return m.Name == *status.Leader })]
	followers := without(w.members, leader)
	return leader, followers[0], followers[1]
}

// separate drops all packets between two nodes.
func (w *world) separate(a, b *machine) {
	w.noteFault("nothing passes between %s and %s", a, b)
	w.SetPath(a.IP, b.IP, simnet.Path{Cut: true})
	w.SetPath(b.IP, a.IP, simnet.Path{Cut: true})
}

// The third node cannot make its cut for either move, so its messages still pass through the first stub.
func TestSubscriptionAfterMovesWithBrokenLink(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		a, b, c := w.leaderFirst()
		p := w.connect(c, "p", true)
		// The broken link leads to the owners of some client IDs. All try at once, because a node soon steps aside.
		const candidates = 16
		for i := range candidates {
			s := w.connect(a, fmt.Sprint(i), false)
			s.subscribe("old/#", 1)
			s.Leave()
		}
		w.separate(b, c)
		time.Sleep(5 * time.Second)
		moved := make(chan string, candidates)
		for i := range candidates {
			w.background.Go(func() {
				if _, _, err := load.Connect(b.Address(mqttPort), 4, load.Hello{ID: fmt.Sprint(i), Login: w.login()}); err == nil {
					moved <- fmt.Sprint(i)
				}
			})
		}
		var id string
		select {
		case id = <-moved:
		case <-time.After(stepTimeout):
			w.t.Fatal("no session has moved")
		}
		s := w.connect(a, id, false)
		s.subscribe("old/#", 1) // it changes nothing, so it does not wait
		time.AfterFunc(2*time.Second, w.Heal)
		s.subscribe("new/#", 2)
		for i := range 100 {
			p.publish("new/x", 2, i)
		}
		time.Sleep(10 * time.Second)
		w.collect(100, s)
	})
}

// The leader marks a node down that still commits through the third node. The subscriber is on either end of the broken link.
func TestSubscriptionWithBrokenLinkToLeader(t *testing.T) {
	for _, onLeader := range []bool{true, false} {
		t.Run(fmt.Sprint("subscriber on leader=", onLeader), func(t *testing.T) {
			runCluster(t, 1, nil, func(w *world) {
				to, _, from := w.leaderFirst()
				if !onLeader {
					to, from = from, to
				}
				s, p := w.connect(to, "s", false), w.connect(from, "p", true)
				w.separate(to, from)
				time.AfterFunc(8*time.Second, w.Heal)
				time.Sleep(3 * time.Second)
				if s.Subscribe("m/#", 2) != nil { // the home of a node that is marked down may be adopted, which disconnects its clients
					return
				}
				s.Leave()
				acknowledged := 0
				for acknowledged < 60 && p.Publish("m/x", 2, false, fmt.Sprint(acknowledged)) == nil {
					acknowledged++
				}
				time.Sleep(10 * time.Second)
				w.awaitSettled()
				s = w.connect(to, "s", false)
				for i := range acknowledged {
					s.want("m/x", i)
				}
				time.Sleep(deliveryTime)
				if len(s.Messages()) > 0 { // the message that was not acknowledged
					s.want("m/x", acknowledged)
				}
				w.collect(0, s)
			})
		})
	}
}

// A message is published through another node as soon as the SUBACK has arrived, also after a node has lost its disk.
func TestSubscriptionOnSlowLinks(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		for _, m := range w.members {
			w.Impair(simnet.Path{Latency: between(w.random, 10*time.Millisecond, 30*time.Millisecond)}, m.isSenderToNode)
		}
		subscribeAndPublish := func(prefix string, times int) {
			w.awaitSettled()
			var subscribers, publishers []client
			for _, m := range w.members {
				subscribers = append(subscribers, w.connect(m, fmt.Sprint(prefix, "s", m), true))
				publishers = append(publishers, w.connect(m, fmt.Sprint(prefix, "p", m), true))
			}
			for i := range times {
				here, topic := i%len(w.members), fmt.Sprint(prefix, i)
				subscribers[here].subscribe(topic, 1)
				pick(w.random, without(publishers, publishers[here])).publish(topic, 1, "at once")
				subscribers[here].want(topic, "at once")
			}
		}
		subscribeAndPublish("before/", 30)
		lost := pick(w.random, w.members)
		restart := w.crash(lost)
		lost.Wipe()
		restart()
		subscribeAndPublish("after/", 10)
	})
}

// The only member of a share group moves to a node that the publisher's node cannot reach. The old home must keep forwarding.
func TestGroupMemberMovesDuringPartition(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		oldHome, newHome, third := w.leaderFirst() // both ends of the broken link keep their leader
		status, err := oldHome.status()
		testkit.Must(w.t, err)
		var nodes []string
		names := map[string]string{}
		for _, m := range status.Members {
			nodes, names[m.Id] = append(nodes, m.Id), m.Name
		}
		id := "member"
		for i := 0; names[registry.Owner(id, nodes...)] != oldHome.Name; i++ { // the new home must be able to claim the client
			id = fmt.Sprint("member", i)
		}
		w.connect(oldHome, id, false).subscribe("$share/g/jobs", 1)
		publisher, bystander := w.connect(third, "publisher", true), w.connect(oldHome, "bystander", true)

		w.separate(newHome, third)
		member := w.connect(newHome, id, false)
		bystander.subscribe("later", 0) // its route follows the route changes of the move
		publisher.publish("jobs", 1, "job")
		member.want("jobs", "job")
	})
}
