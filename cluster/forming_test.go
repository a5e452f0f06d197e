//go:build integration

package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// orders are the ways to start three nodes one after the other.
var orders = [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}

// TestForm starts three nodes with empty disks in each order: they form one
// cluster, a user that one made is on all, and a restart of all in each order
// brings the same cluster back.
func TestForm(t *testing.T) {
	some := orders
	if testing.Short() {
		some = orders[3:4]
	}
	for _, order := range some {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			f := newFleet(t, 3, nil)
			begin := func() {
				for _, i := range order {
					f.start(f.boxes[i])
					// The next one comes when this one serves, be it alone: it lets nobody in who is
					// not in the metadata yet.
					testkit.Eventually(f.t, "it serves", func() bool { _, err := f.boxes[i].Call("GET", "/status", nil); return err == nil })
				}
			}
			begin()
			f.agree(3, f.boxes...)
			for i, b := range f.boxes {
				name := fmt.Sprint("user", i)
				f.addUser(b, name)
				for _, o := range f.boxes {
					if !o.hasUser(name) {
						t.Errorf("%s does not have at once what %s has acknowledged", o.Name, b.Name)
					}
				}
			}
			ids := f.ids(f.boxes[0])
			for _, b := range f.boxes {
				f.kill(b)
			}
			begin()
			f.agree(3, f.boxes...)
			if again := f.ids(f.boxes[0]); again != ids {
				t.Errorf("members: got %s, want %s as before", again, ids)
			}
			for i := range f.boxes {
				if !f.boxes[2-i].hasUser(fmt.Sprint("user", i)) {
					t.Errorf("user%d is lost", i)
				}
			}
		})
	}
}

// ids are the identities of the members.
func (f *fleet) ids(b *box) string {
	f.t.Helper()
	s, err := b.status()
	if err != nil {
		f.t.Fatal(err)
	}
	var out []string
	for _, m := range s.Members {
		out = append(out, m.Id)
	}
	return strings.Join(out, " ")
}

// TestSixth starts six nodes: five vote, and the sixth does when one leaves. One without a vote is taken out when it has been down for long, and
// one with a vote never is.
func TestSixth(t *testing.T) {
	if testing.Short() {
		t.Skip("six processes; the long run has it")
	}
	f := newFleet(t, 6, map[string]string{"cluster.autoclean": "5s"})
	f.start(f.boxes...)
	f.agree(5, f.boxes...)
	leaving := f.leader(f.boxes[0])
	f.addUser(leaving, "kept")
	f.must(leaving, "POST", "/api/node/cluster/leave", nil)
	f.agree(5, f.others(leaving)...)
	if s, err := leaving.status(); err != nil || len(s.Members) != 1 || leaving.hasUser("kept") {
		t.Errorf("the node that has left: %+v %v, has the user of the cluster: %v", s, err, leaving.hasUser("kept"))
	}
	for _, b := range f.others(leaving) {
		if !b.hasUser("kept") {
			t.Errorf("%s has lost the user", b.Name)
		}
	}
	// It asks to be let in again when it is started again.
	f.stop(leaving)
	f.start(leaving)
	back := f.others(leaving)[0]
	f.agree(5, f.boxes...)
	if !leaving.hasUser("kept") {
		t.Error("the node that is back does not have the user")
	}
	voter := slices.DeleteFunc(f.others(leaving), func(b *box) bool { return b == back || b == f.leader(back) })[0]
	f.kill(voter)
	f.kill(leaving)
	names := func() (all []string) {
		s, err := back.status()
		if err != nil {
			return []string{err.Error()}
		}
		for _, m := range s.Members {
			all = append(all, m.Name)
		}
		return all
	}
	testkit.Eventually(f.t, "the node without a vote is taken out", func() bool { return len(names()) == 5 })
	if all := names(); !slices.Contains(all, voter.Name) || slices.Contains(all, leaving.Name) {
		t.Errorf("members %v, want all but %s", all, leaving.Name)
	}
}

// TestJoin lets nodes that are alone join another by hand.
func TestJoin(t *testing.T) {
	f := newFleet(t, 2, map[string]string{"cluster.discovery": "manual"})
	a, b := f.boxes[0], f.boxes[1]
	f.start(a, b)
	f.agree(1, a)
	f.agree(1, b)
	f.addUser(a, "of-a")
	f.addUser(b, "of-b")
	join := map[string]any{"node": a.Settings["cluster.listen"]}
	if r, err := b.Call("POST", "/api/node/cluster/join", join); err != nil || r.Status != 409 || !b.hasUser("of-b") {
		t.Errorf("join of a node with data: %v %d %s", err, r.Status, r.Body)
	}
	join["force"] = true
	f.must(b, "POST", "/api/node/cluster/join", join)
	f.agree(2, a, b)
	if !b.hasUser("of-a") || a.hasUser("of-b") || b.hasUser("of-b") {
		t.Error("the metadata are not those of the cluster that was joined")
	}
	if r, err := b.Call("POST", "/api/node/cluster/join", join); err != nil || r.Status != 409 {
		t.Errorf("join of a member: %v %d %s", err, r.Status, r.Body)
	}
	// A secret that one node keeps can be read on the other.
	f.must(a, "POST", "/api/v3/apps", map[string]any{"app_id": "app", "name": "n", "secret": "s3cret"})
	if r := f.must(b, "GET", "/api/v3/apps/app", nil); !strings.Contains(r.Body, "s3cret") {
		t.Errorf("application on the other node: %s", r.Body)
	}
}

// TestMoved gives nodes other addresses: first one, then all at a time.
func TestMoved(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.addUser(f.boxes[0], "kept")
	move := func(boxes ...*box) {
		for _, b := range boxes {
			f.stop(b)
		}
		for _, b := range boxes {
			old := b.Settings["cluster.listen"]
			at := net.JoinHostPort(b.host, fmt.Sprint(testkit.Port(t)))
			b.Settings["cluster.listen"] = at
			for _, o := range f.boxes { // where discovery looks, for those that start after it
				o.Settings["cluster.static.seeds"] = strings.ReplaceAll(o.Settings["cluster.static.seeds"], old, at)
			}
		}
		f.start(boxes...)
		f.agree(3, f.boxes...)
		for _, b := range f.boxes {
			if !b.hasUser("kept") {
				t.Errorf("%s has lost the user", b.Name)
			}
			testkit.Eventually(f.t, "the address book has "+b.Name+" where it is", func() bool {
				s, err := f.boxes[0].status()
				if err != nil {
					return false
				}
				return slices.ContainsFunc(s.Members, func(m api.ClusterMember) bool {
					return m.Name == b.Name && m.Address == b.Settings["cluster.listen"]
				})
			})
		}
	}
	move(f.boxes[2])
	move(f.boxes...)
}

// TestWiped lets a node come back under its name without its disk.
func TestWiped(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.addUser(f.boxes[0], "kept")
	for _, b := range []*box{f.boxes[0], f.boxes[2]} { // the one that forms clusters, and another
		f.kill(b)
		if err := os.RemoveAll(b.Dir); err != nil {
			t.Fatal(err)
		}
		f.start(b)
		f.agree(3, f.boxes...)
		if !b.hasUser("kept") {
			t.Errorf("%s does not have the user", b.Name)
		}
	}
}

// TestForceLeaveAndRecover loses two nodes of three for good, one after the other.
func TestForceLeaveAndRecover(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	a, b, c := f.boxes[0], f.boxes[1], f.boxes[2]
	// Without a leader, a node knows its users and its peers' addresses only up to the commit mark on its disk, which
	// follows the log once a second. One new mark may have been read before this point, so wait for two.
	for _, user := range []string{"kept", "also_kept"} {
		mark := func() string { text, _ := os.ReadFile(filepath.Join(c.Dir, "raft", "committed")); return string(text) }
		before := mark()
		f.addUser(a, user)
		testkit.Eventually(t, "the commit mark advances", func() bool { return mark() != before })
	}
	if r, err := a.Call("DELETE", "/api/node/cluster/members/"+c.Name, nil); err != nil || r.Status != 409 {
		t.Errorf("force-leave of a node that runs: %v %d %s", err, r.Status, r.Body)
	}
	if r, err := a.Call("POST", "/api/node/cluster/recover", map[string]any{"force": true}); err != nil || r.Status != 409 {
		t.Errorf("recover with a leader: %v %d %s", err, r.Status, r.Body)
	}
	f.kill(c)
	testkit.Eventually(f.t, "it is down", func() bool {
		r, err := a.Call("DELETE", "/api/node/cluster/members/"+c.Name, nil)
		return err == nil && r.Status == 204
	})
	f.agree(2, a, b)
	f.kill(b)
	testkit.Eventually(f.t, "there is no leader", func() bool { s, err := a.status(); return err == nil && s.Leader == nil })
	if r, err := a.Call("POST", "/api/node/cluster/recover", map[string]any{"force": false}); err != nil || r.Status != 409 {
		t.Errorf("recover without force: %v %d %s", err, r.Status, r.Body)
	}
	f.must(a, "POST", "/api/node/cluster/recover", map[string]any{"force": true})
	f.agree(1, a)
	if !a.hasUser("kept") {
		t.Error("the user is lost")
	}
	f.addUser(a, "after")
	// The node that was taken out is told so when it comes back, and can join anew.
	f.start(c)
	testkit.Retry(t, func() error {
		s, err := c.status()
		if err == nil && s.State != api.Removed {
			return fmt.Errorf("%s does not know that it was removed: %+v", c.Name, s)
		}
		return err
	})
	f.must(c, "POST", "/api/node/cluster/join", map[string]any{"node": a.Settings["cluster.listen"]})
	f.agree(2, a, c)
	if !c.hasUser("after") {
		t.Error("the node that is back does not have the user")
	}
}
