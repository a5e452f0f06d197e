//go:build linux && integration

package cluster

import (
	"context"
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

// TestGroupMemberMovesDuringPartition moves the only member of a share group to a node that the publisher's node cannot
// reach. The old home must keep forwarding the group's messages.
func TestGroupMemberMovesDuringPartition(t *testing.T) {
	w := build(t, 3, command(t), 0, map[string]string{"cluster.heartbeat": "2s"})
	w.must(t, w.form())
	oldHome, err := w.leader(w.nodes[0]) // both sides of the partition keep their leader
	w.must(t, err)
	newHome, third := w.others(oldHome)[0], w.others(oldHome)[1]
	id := ""
	for i, owner := 0, third; owner != oldHome; i++ { // the new home must be able to claim the client
		id = fmt.Sprint("member-", i)
		owner, err = w.owner(id)
		w.must(t, err)
	}
	connect := func(n *node, h load.Hello) *load.Conn {
		c, err := w.admit(n, h)
		w.must(t, err)
		t.Cleanup(func() { _ = c.Close() }) // the error does not matter here
		return c
	}
	w.must(t, subscribe(connect(oldHome, load.Hello{ID: id}), "$share/g/jobs", 1))
	publisher := connect(third, load.Hello{ID: "publisher", Clean: true})
	bystander := connect(oldHome, load.Hello{ID: "bystander", Clean: true})
	w.must(t, w.probeRouting())

	w.must(t, w.net.filter(w.between([]*node{newHome}, []*node{third}, drop)))
	member := connect(newHome, load.Hello{ID: id})
	w.must(t, bystander.Subscribe("later", 0)) // its route follows the route changes of the move
	w.must(t, publisher.Publish("jobs", "job", false))

	ctx, cancel := context.WithTimeout(t.Context(), agreeWithin)
	defer cancel()
	if p, err := member.Await(ctx); err != nil || p.Payload != "job" {
		t.Errorf("%s: G1: the group did not get an acknowledged message: %+v, %v\n%s", sign, p, err, w.logs())
	}
}
