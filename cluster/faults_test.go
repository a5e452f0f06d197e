//go:build integration

package cluster_test

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// mqttAnswers reports whether a node takes an MQTT client in.
func mqttAnswers(b *box) bool {
	g, err := b.knock("c1")
	return err == nil && g.Close() == nil
}

// TestMinority leaves one node of three: it serves its clients, refuses to change
// metadata, says that what it shows may be old, and does not end; not when it is
// started again either. The lists show who is down.
func TestMinority(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.addUser(f.boxes[0], "kept")
	left := f.boxes[1]
	if !left.hasUser("kept") { // behind the leader's index: it has applied it now
		t.Fatal("the user is not there")
	}
	for _, b := range f.others(left) {
		f.kill(b)
	}
	killed := time.Now()
	check := func() {
		t.Helper()
		testkit.Eventually(f.t, "it knows that it is alone", func() bool {
			a, err := left.Call("GET", "/api/v3/users", nil)
			return err == nil && a.Status == 200 && a.Header.Get("X-Cluster-Stale") == "true"
		})
		if !left.hasUser("kept") {
			t.Error("it has forgotten what it knew")
		}
		a, err := left.Call("POST", "/api/v3/users", map[string]string{"username": "late", "password": "password1", "tags": ""})
		if err != nil || a.Status != 503 || a.Header.Get("Retry-After") == "" {
			t.Errorf("write: %v %d %s, want 503 with Retry-After", err, a.Status, a.Body)
		}
		testkit.Eventually(f.t, "it takes MQTT clients in", func() bool { return mqttAnswers(left) })
	}
	check()
	testkit.Eventually(f.t, "the lists show who is down", func() bool {
		v3, err := left.Call("GET", "/api/v3/brokers/", nil)
		if err != nil {
			return false
		}
		v2, err := left.Call("GET", "/api/v2/management/nodes", nil)
		return err == nil && count(v3.Body, "Stopped") == 2 && count(v2.Body, "Stopped") == 2
	})
	t.Logf("the lists said Stopped at the latest %v after the nodes were killed", time.Since(killed).Round(10*time.Millisecond))
	testkit.Eventually(f.t, "alarms are raised", func() bool {
		a, err := left.Call("GET", "/api/v3/alarms/", nil)
		return err == nil && count(a.Body, "cluster_no_leader") > 0 && count(a.Body, "node_down.") >= 2
	})
	testkit.Eventually(f.t, "they are troubles", func() bool {
		a, err := left.Call("GET", "/api/lacewing/v1/troubles", nil)
		return err == nil && count(a.Body, `"no_majority"`) == 1 && count(a.Body, `"node_away"`) == 2
	})
	f.kill(left)
	f.start(left)
	testkit.Eventually(f.t, "it serves", func() bool { _, err := left.Call("GET", "/status", nil); return err == nil })
	check()
	f.start(f.others(left)...)
	f.agree(3, f.boxes...)
	testkit.Eventually(f.t, "the alarms are cleared", func() bool {
		a, err := left.Call("GET", "/api/v3/alarms/", nil)
		return err == nil && count(a.Body, "cluster_no_leader")+count(a.Body, "node_down.") == 0
	})
	for _, b := range f.boxes {
		if !b.hasUser("kept") || b.hasUser("late") {
			t.Errorf("%s: kept %v, late %v", b.Name, b.hasUser("kept"), b.hasUser("late"))
		}
	}
}

func count(text, word string) int {
	n := 0
	for i := 0; i+len(word) <= len(text); i++ {
		if text[i:i+len(word)] == word {
			n++
		}
	}
	return n
}

// TestStranger lets a node with another cookie, and one with another name of the
// cluster, try to join: both are refused, and the alarm says so.
func TestStranger(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.discovery": "manual"})
	a, b, c := f.boxes[0], f.boxes[1], f.boxes[2]
	b.Settings["node.cookie"] = "another cookie of this test"
	c.Settings["cluster.name"] = "another"
	f.start(f.boxes...)
	f.agree(1, a)
	for _, stranger := range []*box{b, c} {
		f.agree(1, stranger)
		r, err := stranger.Call("POST", "/api/node/cluster/join", map[string]any{"node": a.Settings["cluster.listen"]})
		if err != nil || r.Status != 409 {
			t.Errorf("%s: join: %v %d %s, want 409", stranger.Name, err, r.Status, r.Body)
		}
		f.agree(1, stranger)
	}
	testkit.Eventually(f.t, "the alarm is raised", func() bool {
		r, err := a.Call("GET", "/api/v3/alarms/", nil)
		return err == nil && count(r.Body, "cluster_refused") > 0
	})
	f.agree(1, a)
}
