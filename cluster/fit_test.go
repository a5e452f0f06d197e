//go:build integration

package cluster_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fit waits until a node says that it is a place for clients, or is none for a reason, and whether it takes changes.
func (f *fleet) fit(b *box, clients, changes string) {
	f.t.Helper()
	last := ""
	defer func() {
		if f.t.Failed() {
			f.t.Logf("%s: %s", b.Name, last)
		}
	}()
	testkit.Eventually(f.t, b.Name+" is fit or not", func() bool {
		last = ""
		for path, want := range map[string]string{"/readyz": clients, "/readyz/changes": changes} {
			a, err := b.Call("GET", path, nil)
			if err != nil {
				return false
			}
			last += path + ": " + a.Body + "; "
			if a.Status != map[bool]int{true: 200, false: 503}[want == "ok"] || !strings.Contains(a.Body, want) {
				return false
			}
		}
		return true
	})
}

// TestFit asks nodes whether clients should come: not while they have no cluster, and not after they have left it, but without a majority. A node that
// has left is let in again when it is started again, and no sooner; two of them that find nobody else form no cluster.
func TestFit(t *testing.T) {
	f := newFleet(t, 3, nil)
	a, b, c := f.boxes[0], f.boxes[1], f.boxes[2]
	f.start(a)
	f.fit(a, "not joined a cluster yet", "not joined a cluster yet")
	f.start(b, c)
	f.agree(3, f.boxes...)
	f.addUser(a, "kept")
	for _, o := range f.boxes {
		f.fit(o, "ok", "ok")
	}

	for i, gone := range []*box{c, b} {
		f.must(gone, "POST", "/api/node/cluster/leave", map[string]any{"now": true})
		f.fit(gone, "has left its cluster", "has left its cluster")
		f.agree(2-i, f.boxes[:2-i]...)
	}
	f.stop(a)
	f.stop(b)
	f.stop(c)
	f.start(b, c)
	testkit.Eventually(f.t, "they say that they find no member", func() bool {
		for _, o := range []*box{b, c} {
			text := o.Log.String()
			if !strings.Contains(text, "has left its cluster and cannot find a member to rejoin: cannot reach "+a.Settings["cluster.listen"]) {
				return false
			}
		}
		return true
	})
	f.fit(b, "not joined a cluster yet", "not joined a cluster yet")
	f.start(a)
	f.agree(3, f.boxes...)
	if !b.hasUser("kept") || !c.hasUser("kept") {
		t.Error("the nodes that are back do not have the user")
	}

	f.kill(b)
	f.kill(c)
	f.fit(a, "ok", "no leader")
	testkit.Eventually(f.t, "it says who does not answer", func() bool {
		return strings.Count(a.Log.String(), "level=ERROR msg=\"cluster is unavailable\" node="+a.Name+" reason=\"the cluster has no leader; cannot reach "+b.Name+" (connection refused), "+c.Name+" (connection refused)") == 1
	})
	f.kill(a)
	f.start(a)
	f.fit(a, "not found the leader", "not found the leader")
}

// TestKeepsOwn leaves a node alone that has left its cluster and was used since, as one of an earlier release may have been.
func TestKeepsOwn(t *testing.T) {
	f := newFleet(t, 2, nil)
	a, b := f.boxes[0], f.boxes[1]
	f.start(a, b)
	f.agree(2, a, b)
	f.must(b, "POST", "/api/node/cluster/leave", map[string]any{"now": true})
	testkit.Eventually(f.t, "it takes users of its own", func() bool {
		r, err := b.Call("POST", "/api/v3/users", map[string]string{"username": "own", "password": "password1", "tags": "t"})
		return err == nil && r.Status == 200
	})
	f.stop(b)
	f.start(b)
	f.fit(b, "has left its cluster", "has left its cluster")
	if !b.hasUser("own") {
		t.Error("the user is lost")
	}
	f.must(b, "POST", "/api/node/cluster/join", map[string]any{"node": a.Settings["cluster.listen"], "force": true})
	f.agree(2, a, b)
	f.fit(b, "ok", "ok")
}
