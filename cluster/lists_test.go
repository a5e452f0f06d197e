//go:build integration

package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestListsWithoutANode pauses and kills a node: lists go on without it, at once and
// when everybody has noticed, they say so, and have it again when it is back.
func TestListsWithoutANode(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	lead := f.leader(f.boxes[0])
	victim := f.others(lead)[0]
	var ids []string
	for i, b := range f.boxes {
		ids = append(ids, fmt.Sprint("client-", i))
		g, err := b.knock(ids[i])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { g.Close() })
	}
	has := func(a testkit.Response, id string) bool { return strings.Contains(a.Body, `"`+id+`"`) }
	whole := func() {
		t.Helper()
		for _, b := range f.boxes {
			a := f.must(b, "GET", "/api/v3/connections", nil)
			for _, id := range ids {
				if !has(a, id) {
					t.Errorf("%s does not list %s: %s", b.Name, id, a.Body)
				}
			}
			if p := a.Header.Get("X-Cluster-Partial"); p != "" {
				t.Errorf("%s lists without %s", b.Name, p)
			}
		}
	}
	// without asks the two others. TestCostOfListWithSilentNode in the simulation limits the time.
	without := func() {
		t.Helper()
		for _, b := range f.others(victim) {
			for _, path := range []string{"/api/v3/connections", "/api/v3/metrics", "/api/v2/routes"} {
				a := f.must(b, "GET", path, nil)
				if p := a.Header.Get("X-Cluster-Partial"); p != victim.Name {
					t.Errorf("%s: %s is without %q, want %q", b.Name, path, p, victim.Name)
				}
				for i, o := range f.boxes {
					if path == "/api/v3/connections" && has(a, ids[i]) != (o != victim) {
						t.Errorf("%s: %s: %s", b.Name, path, a.Body)
					}
				}
			}
			a, err := b.Call("GET", "/api/v3/nodes/"+victim.Name+"/connections", nil)
			if err != nil || a.Status != 500 || !strings.Contains(a.Body, `"nodedown"`) {
				t.Errorf("%s: the list of the node: %v %d %s", b.Name, err, a.Status, a.Body)
			}
		}
	}
	down := func() {
		t.Helper()
		for _, b := range f.others(victim) {
			testkit.Eventually(f.t, b.Name+" has noticed", func() bool {
				a, err := b.Call("GET", "/api/v3/brokers", nil)
				return err == nil && count(a.Body, "Stopped") == 1
			})
		}
	}
	whole()

	f.pause(victim)
	without()
	down()
	without()
	victim.Process.Resume()
	f.agree(3, f.boxes...)
	testkit.Eventually(f.t, "lists have the node again", func() bool {
		a, err := f.others(victim)[0].Call("GET", "/api/v3/connections", nil)
		return err == nil && a.Header.Get("X-Cluster-Partial") == ""
	})
	whole()

	f.kill(victim)
	without()
	down()
	without()
}
