package ctl

import (
	"context"
	"testing"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// Replacements that have been waiting can get their copies before the command has seen the home with a single one.
func TestRecoverWaitsOnlyForLostCopies(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // any wait fails
	for _, isReplacement := range []bool{true, false} {
		home := nodeapi.Home{Owner: "n1", State: nodeapi.HomeServing, Copies: []nodeapi.HomeCopy{{Node: "n1", Up: true}, {Node: "n2", Up: isReplacement}}}
		status := nodeapi.ClusterStatus{Node: "n1", Replication: &nodeapi.Replication{Homes: []nodeapi.Home{home}}}
		if err := new(session).awaitOwnHome(ctx, status); (err == nil) != isReplacement {
			t.Errorf("the other copy is up: %t; got %v", isReplacement, err)
		}
	}
}
