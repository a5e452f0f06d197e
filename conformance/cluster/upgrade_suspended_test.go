//go:build linux && integration

package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// suspension is one persistent session for each node, each with a subscription that the list of its user denies.
type suspension struct {
	t *testing.T
	r *lossRun
}

const suspendedUser = "suspended"

func (r *lossRun) suspendSubscriptions(t *testing.T) suspension {
	s := suspension{t, r}
	testkit.Run(t, r.nodes[0].Ctl("users", "add", suspendedUser, "secret"))
	for i, n := range r.nodes {
		c, _ := s.connect(i, n)
		r.must(t, errors.Join(subscribe(c, s.topic(i, "denied"), 1), subscribe(c, s.topic(i, "allowed"), 1), c.Bye()))
	}
	testkit.Run(t, r.nodes[0].Ctl("acl", "user", "set", suspendedUser, "deny subscribe suspended/+/denied"))
	return s
}

func (suspension) topic(session int, kind string) string {
	return fmt.Sprintf("suspended/%d/%s", session, kind)
}

func (s suspension) connect(session int, n *node) (c *load.Conn, isPresent bool) {
	hello := load.Hello{ID: fmt.Sprint("suspended-", session), Login: load.Login{User: suspendedUser, Password: "secret"}}
	s.r.must(s.t, s.r.poll(hello.ID+" is connected", restoreWithin, func() (bool, string) {
		var err error
		c, isPresent, err = load.Connect(n.IP+":"+securedPort, 5, hello)
		return err == nil, fmt.Sprint(err)
	}))
	return c, isPresent
}

// check moves each session to a random node, where only its allowed subscription may deliver.
func (s suspension) check() { s.want("allowed") }

// allowAgain deletes the list, after which both subscriptions must deliver without a new SUBSCRIBE.
func (s suspension) allowAgain() {
	testkit.Run(s.t, s.r.nodes[0].Ctl("acl", "user", "delete", suspendedUser))
	s.want("denied", "allowed")
}

// want publishes to both topics of each session, and expects the messages of the given kinds.
func (s suspension) want(kinds ...string) {
	ctx, cancel := context.WithTimeout(s.r.ctx, restoreWithin)
	defer cancel()
	s.r.probes++
	round := fmt.Sprint(s.r.probes)
	for i := range s.r.nodes {
		n := s.r.randomNode()
		c, isPresent := s.connect(i, n)
		if !isPresent {
			s.t.Fatalf("%s: session %d is gone", n.Name, i)
		}
		publisher, err := s.r.admit(n, load.Hello{ID: "suspended-publisher", Clean: true})
		s.r.must(s.t, err)
		s.r.must(s.t, errors.Join(publisher.Publish(s.topic(i, "denied"), round, false), publisher.Publish(s.topic(i, "allowed"), round, false), publisher.Bye()))
		for _, kind := range kinds {
			p, err := c.Await(ctx)
			for err == nil && p.Topic == s.topic(i, "allowed") && p.Payload != round { // QoS 1 may repeat the message of an earlier round
				s.r.must(s.t, c.Acknowledge(p))
				p, err = c.Await(ctx)
			}
			s.r.must(s.t, err)
			if p.Topic != s.topic(i, kind) {
				s.t.Fatalf("%s: got a message on %q, want one on %q", n.Name, p.Topic, s.topic(i, kind))
			}
			s.r.must(s.t, c.Acknowledge(p))
		}
		s.r.must(s.t, c.Bye())
	}
}
