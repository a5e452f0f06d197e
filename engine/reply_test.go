package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// expectReply waits on the topic cp/1/reply for the reply to a command with the given Correlation Data.
func (w *world) expectReply(correlation, contains string) *PendingReply {
	command := &Message{Topic: "cp/1/reply", Payload: []byte("command"), Properties: packet.Properties(nil).AddCorrelationData([]byte(correlation))}
	p, err := w.e.ExpectReply(w.t.Context(), ReplyMatch{Command: command, Topic: "cp/1/reply", Filter: "cp/+/reply", Contains: []byte(contains)})
	if err != nil {
		w.t.Fatal(err)
	}
	return p
}

func TestReplyReachesItsCaller(t *testing.T) {
	for _, c := range []struct {
		name, topic, correlation, payload string
		want                              string // the caller
	}{
		{"correlation data takes precedence over text", "cp/1/reply", "any", "id-2", "any"},
		{"the correlation data of another node's caller", "cp/1/reply", "other", "id-2", ""},
		{"text takes precedence over an older caller", "cp/1/reply", "", "re id-2", "two"},
		{"any other message", "cp/1/reply", "", "id-3", "any"},
		{"another device's topic", "cp/2/reply", "two", "id-2", ""},
		{"the command itself", "cp/1/reply", "two", "command", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			callers := map[string]*PendingReply{"one": w.expectReply("one", "id-1"), "any": w.expectReply("any", ""), "two": w.expectReply("two", "id-2")}
			m := &Message{Topic: c.topic, Payload: []byte(c.payload), QoS: 1}
			if c.correlation != "" {
				m.Properties = packet.Properties(nil).AddCorrelationData([]byte(c.correlation))
			}
			if matched, err := w.e.Publish(m); err != nil || (matched == 1) != (c.want != "") {
				t.Errorf("got %d receivers and %v", matched, err)
			}
			for name, p := range callers {
				if got := len(p.Reply()) == 1; got != (name == c.want) {
					t.Errorf("caller %s has a reply: %v", name, got)
				}
				p.Close()
			}
			if _, sessions := w.e.Sessions(0, 1); sessions != 0 || len(w.e.replies.pending) != 0 {
				t.Errorf("got %d sessions and the callers %v", sessions, w.e.replies.pending)
			}
		})
	}
}

func TestReplySubscriptionEndsWhenUnused(t *testing.T) {
	w := newWorld(t)
	w.expectReply("1", "").Close()
	w.pass(replyFilterLinger / 2)
	p := w.expectReply("2", "")
	w.pass(2 * replyFilterLinger)
	p.Close()
	if w.pass(replyFilterLinger / 2); !w.e.HasReceivers("cp/1/reply") {
		t.Error("the subscription has ended too early")
	}
	if w.pass(replyFilterLinger); w.e.HasReceivers("cp/1/reply") {
		t.Error("the subscription has not ended")
	}
}

func TestReplySubscriptionsAreLimited(t *testing.T) {
	w := newWorld(t)
	expect := func(name string) (*PendingReply, error) {
		return w.e.ExpectReply(t.Context(), ReplyMatch{Command: &Message{}, Topic: name, Filter: name})
	}
	var last *PendingReply
	for i := range maxReplyFilters {
		last, _ = expect(fmt.Sprint(i))
	}
	for name, want := range map[string]error{"more": ErrTooManyReplies, "$share/g/a": ErrBadTopic, "$local/a": ErrBadTopic, "a/+": ErrBadTopic} {
		if _, err := expect(name); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	last.Close()
	if _, err := expect("more"); err != nil || w.e.HasReceivers(last.match.Topic) {
		t.Errorf("got %v, want the unused subscription to be replaced", err)
	}
}
