package acl

import (
	"net/netip"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestAdd(t *testing.T) {
	net10 := netip.MustParsePrefix("10.0.0.5/8")
	ann := engine.ClientInfo{ClientID: "c1", Username: "ann", HasUsername: true, Peer: netip.MustParseAddrPort("10.1.1.1:1")}
	slash := ann
	slash.ClientID = "a/b"
	other := ann
	other.Username, other.Peer = "ANN  ", netip.MustParseAddrPort("[::1]:1")
	nobody := engine.ClientInfo{ClientID: "+", Peer: ann.Peer}
	pub, sub := engine.ActionPublish, engine.ActionSubscribe
	for _, tt := range []struct {
		rule   Rule
		client *engine.ClientInfo
		action engine.Action
		topic  string
		want   engine.Verdict
	}{
		{Rule{Publish: true, Topic: "a/#"}, &ann, pub, "a/b", engine.Allow},
		{Rule{Publish: true, Topic: "a/#"}, &ann, sub, "a/b", engine.Ignore},
		{Rule{Deny: true, Publish: true, Subscribe: true}, &nobody, sub, "$SYS/x", engine.Deny},
		{Rule{Publish: true, Topic: "#", Username: "ann", ClientID: "c1", Network: net10}, &ann, pub, "x", engine.Allow},
		{Rule{Publish: true, Topic: "#", Username: "ann", ClientID: "c1", Network: net10}, &other, pub, "x", engine.Ignore},
		{Rule{Publish: true, Topic: "#", Username: "ann"}, &other, pub, "x", engine.Ignore},
		{Rule{Deny: true, Publish: true, Topic: "#", Username: "Ann ", Fold: true}, &other, pub, "x", engine.Deny},
		{Rule{Publish: true, Topic: "#", Username: "ann"}, &nobody, pub, "x", engine.Ignore},
		{Rule{Subscribe: true, Topic: "#", Equal: true}, &ann, sub, "#", engine.Allow},
		{Rule{Subscribe: true, Topic: "#", Equal: true}, &ann, sub, "a", engine.Ignore},
		{Rule{Publish: true, Topic: "%c", Equal: true}, &ann, pub, "c1", engine.Ignore},
		{Rule{Publish: true, Topic: "#"}, &ann, pub, "$x/y", engine.Allow},
		{Rule{Publish: true, Topic: "#", Anywhere: true}, &ann, pub, "$x/y", engine.Ignore},
		{Rule{Publish: true, Topic: "c/%c", Anywhere: true}, &slash, pub, "c/a/b", engine.Allow},
		{Rule{Publish: true, Topic: "c/%c"}, &slash, pub, "c/a/b", engine.Ignore},
		{Rule{Publish: true, Topic: "c/dev-%c-x", Anywhere: true}, &ann, pub, "c/dev-c1-x", engine.Allow},
		{Rule{Publish: true, Topic: "c/%c", Anywhere: true}, &nobody, pub, "c/x", engine.Ignore},
	} {
		var r Rules
		if err := r.Add(tt.rule); err != nil {
			t.Errorf("%+v: %v", tt.rule, err)
		} else if got := r.Authorize(tt.client, tt.action, tt.topic); got != tt.want {
			t.Errorf("%+v, %s of %s: got %s, want %s", tt.rule, tt.action, tt.topic, got, tt.want)
		}
	}
	var r Rules
	if err := r.Add(Rule{Topic: "a/#/b"}); err == nil || r.Len() != 0 {
		t.Errorf("a/#/b: got %v and %d rules", err, r.Len())
	}
}
