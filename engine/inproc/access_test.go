package inproc_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// table is a database of access rules that answers when it is told to.
type table struct{ answer chan *acl.Rules }

func (table) OnFailure() engine.Verdict          { return engine.Ignore }
func (table) Concerns(c *engine.ClientInfo) bool { return c.HasUsername }
func (t table) FetchRules(ctx context.Context, _ *engine.ClientInfo) (engine.Authorizer, error) {
	select {
	case r := <-t.answer:
		return r, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestSlowRules: a client whose rules are being fetched takes one packet more, then it is busy until they are there. It
// gets its messages meanwhile, and others do not wait.
func TestSlowRules(t *testing.T) {
	b := newBroker(t, nil)
	db := table{make(chan *acl.Rules)}
	b.e.AddRuleSource("mysql", 0, db)
	more := make(chan struct{}, 100)
	c := b.dial(func() { more <- struct{}{} })
	c.send(&packet.Connect{ClientID: "device", Username: "ann", HasUsername: true, CleanStart: true, KeepAlive: 5})
	want[*packet.Connack](c)
	if err := b.e.Subscribe("device", engine.Subscription{Filter: "news"}); err != nil {
		t.Fatal(err)
	}
	other := b.connect(packet.Connect{ClientID: "other", CleanStart: true})
	other.subscribe("#", 0)
	c.send(pub("up/ann", "1", 1, 1))
	c.send(pub("up/bob", "2", 1, 2))
	if err := c.Send(&packet.Pingreq{}); err != inproc.ErrBusy {
		t.Errorf("got %v, want ErrBusy", err)
	}
	b.Pass(b.e, 9*time.Second) // longer than its keep alive, which it cannot answer for
	other.send(pub("news", "today", 0, 0))
	other.expect("news", "today")
	c.expect("news", "today")
	c.silent()
	rules := &acl.Rules{}
	for _, u := range []acl.Rule{{Publish: true, Topic: "up/%u"}, {Publish: true, Deny: true}} {
		if err := rules.Add(u); err != nil {
			t.Fatal(err)
		}
	}
	db.answer <- rules
	var got []packet.Packet
	for len(got) < 2 {
		select {
		case <-more:
		case <-time.After(testkit.Timeout):
			t.Fatalf("got %d packets, want 2", len(got))
		}
		for p := c.Next(); p != nil; p = c.Next() {
			got = append(got, p)
		}
	}
	for i, code := range []packet.ReasonCode{packet.Success, packet.NotAuthorized} {
		if a, ok := got[i].(*packet.Ack); !ok || int(a.PacketID) != i+1 || a.Code != code {
			t.Errorf("got %+v, want PUBACK %d %v", got[i], i+1, code)
		}
	}
	if p := await[*packet.Publish](other); string(p.Topic) != "up/ann" || string(p.Payload) != "1" {
		t.Fatalf("got %q on %s, want 1 on up/ann", p.Payload, p.Topic)
	}
	other.silent()
	for c.Send(&packet.Pingreq{}) == inproc.ErrBusy {
		<-more // it is told when it may go on
	}
	await[*packet.Pingresp](c)

	b.Pass(b.e, 2*time.Minute)
	none := b.connect(packet.Connect{ClientID: "none", Username: "eve", HasUsername: true, CleanStart: true})
	none.send(pub("t", "3", 0, 0))
	db.answer <- nil // a typed nil: the source has no rules for this client
	await[*packet.Publish](other)
}

// await is want while the goroutine that has ended a pause may still be writing its output.
func await[T packet.Packet](c client) T {
	c.b.Helper()
	p := c.Next()
	for deadline := time.Now().Add(testkit.Timeout); p == nil && time.Now().Before(deadline); p = c.Next() {
		runtime.Gosched()
	}
	got, ok := p.(T)
	if !ok {
		c.b.Fatalf("got %T %+v, want %T", p, p, got)
	}
	return got
}
