package cluster

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

func TestMoveCarriesClaimant(t *testing.T) {
	nameless := ""
	if who := MoveRequestIn("n1", api.PeerMoveRequest{Username: &nameless, SameUserOnly: true}).Claimant; who == nil || !who.SameUserOnly {
		t.Errorf("client without a username: got %+v", who)
	}
	if who := MoveRequestIn("n1", api.PeerMoveRequest{}).Claimant; who != nil {
		t.Errorf("request of an older node: got %+v, want no claimant", who)
	}
	if !moveStateIn(MoveStateOut(engine.MoveState{Rejected: true})).Rejected {
		t.Error("the rejection is lost on the wire")
	}
}
