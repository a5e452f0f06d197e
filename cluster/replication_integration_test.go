//go:build !windows && integration

package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startReplicated starts a new cluster, and waits until it has the given number of copies. Unless the settings say
// otherwise, that must be the default for its size.
func startReplicated(t *testing.T, size, copies int, settings map[string]string) *fleet {
	t.Helper()
	all := map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "zone.external.max_mqueue_len": "0"}
	maps.Copy(all, settings)
	f := newFleet(t, size, all)
	f.start(f.boxes...)
	f.awaitCopies(copies, f.boxes...)
	return f
}

// awaitReplication waits until a node's status satisfies ok.
func (f *fleet) awaitReplication(b *box, what string, ok func(api.Replication) bool) {
	f.t.Helper()
	err := testkit.Poll(f.t.Context(), testkit.Timeout, func() error {
		s, err := b.status()
		if err == nil && (s.Replication == nil || !ok(*s.Replication)) {
			text, _ := json.Marshal(s.Replication)
			err = errors.New(string(text))
		}
		return err
	})
	if err != nil {
		f.t.Fatalf("%s: waiting until %s: %v", b.Name, what, err)
	}
}

// awaitCopies waits until the given nodes serve the only homes, and each home has its copies on running nodes.
func (f *fleet) awaitCopies(copies int, boxes ...*box) {
	f.t.Helper()
	for _, b := range boxes {
		f.awaitReplication(b, fmt.Sprintf("%d homes have %d copies each", len(boxes), copies), func(r api.Replication) bool {
			return len(r.Homes) == len(boxes) && !slices.ContainsFunc(r.Homes, func(h api.Home) bool {
				return h.State != api.HomeServing || h.UnderReplicated || len(h.Copies) != copies ||
					slices.ContainsFunc(h.Copies, func(c api.HomeCopy) bool { return !c.Up })
			})
		})
	}
}

func (f *fleet) homeOf(b *box) (home api.Home) {
	f.t.Helper()
	f.awaitReplication(b, "it serves its home", func(r api.Replication) bool {
		i := slices.IndexFunc(r.Homes, func(h api.Home) bool { return h.Owner == b.Name && h.State == api.HomeServing })
		if i >= 0 {
			home = r.Homes[i]
		}
		return i >= 0
	})
	return home
}

// destroy kills a node and deletes its data directory.
func (f *fleet) destroy(b *box) {
	f.t.Helper()
	f.kill(b)
	testkit.Must(f.t, os.RemoveAll(b.Dir))
}

// cutPower kills nodes at the same moment, as far as they can tell.
func (f *fleet) cutPower(boxes ...*box) {
	f.t.Helper()
	for _, b := range boxes {
		f.pause(b)
	}
	for _, b := range boxes {
		f.kill(b)
	}
}

// An audience is a group of offline persistent sessions, and the messages that have been acknowledged for them.
type audience struct {
	f       *fleet
	topic   string
	clients []*wanderer
	sent    []string
}

func (f *fleet) newAudience(b *box, topic string, size int) *audience {
	f.t.Helper()
	a := &audience{f: f, topic: topic}
	for i := range size {
		w := &wanderer{id: fmt.Sprint(topic, i), held: map[uint16]bool{}}
		testkit.Eventually(f.t, "a client is accepted", func() bool { return w.enter(b) == nil })
		testkit.Must(f.t, w.subscribe(topic))
		w.Close()
		a.clients = append(a.clients, w)
	}
	return a
}

// publish sends QoS 2 messages through a node, and waits until they are acknowledged.
func (a *audience) publish(b *box, n int) {
	a.f.t.Helper()
	c := a.f.visitSoon(b, "publisher")
	defer c.Leave()
	for range n {
		payload := fmt.Sprint(len(a.sent))
		if err := c.Publish(a.topic, 2, false, payload); err != nil {
			a.f.t.Fatalf("message %s through %s: %v", payload, b.Name, err)
		}
		a.sent = append(a.sent, payload)
	}
}

// resume connects the clients to a node, and checks that each has its session and gets every message once.
func (a *audience) resume(b *box) {
	t := a.f.t
	t.Helper()
	for _, w := range a.clients {
		testkit.Eventually(t, w.id+" is accepted", func() bool { return w.enter(b) == nil })
		if !w.Ack.SessionPresent {
			t.Fatalf("%s got an empty session on %s", w.id, b.Name)
		}
		if err := w.take(len(a.sent) - len(w.got)); err != nil {
			t.Fatalf("%s has %d of %d messages on %s: %v", w.id, len(w.got), len(a.sent), b.Name, err)
		}
		for len(w.held) > 0 { // finish the handshakes
			p, err := w.Next(testkit.Timeout)
			release, ok := p.(*packet.Ack)
			if !ok {
				t.Fatalf("%s got %+v, %v, want PUBREL", w.id, p, err)
			}
			delete(w.held, release.PacketID)
			testkit.Must(t, w.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: release.PacketID}))
		}
		w.Close()
		// Messages that were published through different nodes have no order.
		if got, want := slices.Sorted(slices.Values(w.got)), slices.Sorted(slices.Values(a.sent)); !slices.Equal(got, want) {
			t.Fatalf("%s got %v, want %v", w.id, got, want)
		}
	}
}

// TestNodeLoss destroys each node in turn. Its sessions survive with the messages from before, during and after the
// outage, and an empty node of the same name restores the copies.
func TestNodeLoss(t *testing.T) {
	f := startReplicated(t, 3, 3, nil)
	a := f.newAudience(f.boxes[0], "news", 10)
	for i, lost := range f.boxes {
		next := f.boxes[(i+1)%3]
		a.publish(lost, 10)
		f.destroy(lost)
		began := time.Now()
		if i == 1 { // the replacement is there before the adoption
			f.start(lost)
			a.publish(lost, 10)
		}
		a.publish(next, 10)
		a.resume(next)
		t.Logf("the clients of %s resumed after %v", lost.Name, time.Since(began))
		if i != 1 {
			f.start(lost)
		}
		f.awaitCopies(3, f.boxes...)
	}
	for _, b := range f.boxes {
		testkit.Eventually(t, "the copies of retired homes are deleted", func() bool {
			copies, err := filepath.Glob(filepath.Join(b.Dir, "replicas", "*.copy"))
			return err == nil && len(copies) == 2
		})
	}
}

// TestOwnerReturnsAfterAdoption checks that a node continues with a new home, whether it was paused or restarted.
func TestOwnerReturnsAfterAdoption(t *testing.T) {
	f := startReplicated(t, 3, 3, nil)
	owner, other := f.boxes[0], f.boxes[1]
	a := f.newAudience(owner, "news", 5)
	outages := []struct{ begin, end func() }{
		{func() { f.pause(owner) }, func() { testkit.Must(t, owner.Process.Resume()) }},
		{func() { f.kill(owner) }, func() { f.start(owner) }},
		{func() {
			f.kill(owner)
			testkit.Must(t, os.RemoveAll(filepath.Join(owner.Dir, "store")))
			f.start(owner)
		}, func() {}},
	}
	for i, outage := range outages {
		before := f.homeOf(owner).Id
		a.publish(owner, 5)
		outage.begin()
		a.resume(other)
		outage.end()
		f.awaitCopies(3, f.boxes...)
		if f.homeOf(owner).Id == before {
			t.Fatalf("outage %d: the node still has the home %s", i, before)
		}
		a.publish(owner, 5)
		a.resume(owner)
	}
}

// TestRestartKeepsHome checks that neither a graceful restart nor a power failure leads to an adoption.
func TestRestartKeepsHome(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"cluster.replication.restart_grace": "2m"})
	owner, other := f.boxes[0], f.boxes[1]
	before := f.homeOf(owner)
	a := f.newAudience(owner, "news", 5)
	f.stop(owner)
	f.awaitReplication(other, "it is not safe to stop", func(r api.Replication) bool { return !r.SafeToStop })
	testkit.Eventually(t, "the alarm is raised", func() bool { return strings.Contains(other.Log.String(), "under_replicated") })
	a.publish(other, 5)
	f.start(owner)
	f.awaitCopies(3, f.boxes...)
	f.cutPower(f.boxes...)

	f.start(owner)
	testkit.Eventually(t, "a clean client is accepted without a quorum", func() bool {
		c, err := owner.visit("clean")
		return err == nil && c.Close() == nil
	})
	if err := a.clients[0].enter(owner); !errors.Is(err, packet.ServerUnavailable) {
		t.Errorf("a persistent client without a quorum: got %v, want 0x88", err)
	}
	f.start(f.others(owner)...)
	f.awaitCopies(3, f.boxes...)
	if after := f.homeOf(owner); after.Id != before.Id || after.Term <= before.Term {
		t.Errorf("the home is %s in term %d, want %s in a term after %d", after.Id, after.Term, before.Id, before.Term)
	}
	a.resume(owner)
}

// TestAdopterIsLost destroys the node that has just adopted a home.
func TestAdopterIsLost(t *testing.T) {
	f := startReplicated(t, 5, 5, nil)
	owner := f.boxes[0]
	a := f.newAudience(owner, "news", 20)
	a.publish(owner, 10)
	f.destroy(owner)
	var adopter *box
	testkit.Eventually(t, "the home is adopted", func() bool {
		i := slices.IndexFunc(f.boxes, func(b *box) bool { return strings.Contains(b.Log.String(), "adopting the sessions") })
		if i >= 0 {
			adopter = f.boxes[i]
		}
		return i >= 0
	})
	f.destroy(adopter)
	survivors := slices.DeleteFunc(f.others(owner), func(b *box) bool { return b == adopter })
	a.publish(survivors[0], 10)
	a.resume(survivors[1])
	f.start(owner, adopter)
	f.awaitCopies(5, f.boxes...)
}

// TestChangeCopies turns replication on and off while the nodes run. In between, a spare node replaces a lost one.
func TestChangeCopies(t *testing.T) {
	f := startReplicated(t, 4, 1, map[string]string{"cluster.replication.copies": "1", "cluster.replication.replace_after": "2s"})
	f.agree(4, f.boxes...)
	f.registered(f.boxes...)
	lost, rest := f.boxes[0], f.boxes[1:]
	set := func(copies string) {
		f.must(rest[0], "PUT", "/api/v3/configs/emqx", map[string]string{"key": "cluster.replication.copies", "value": copies})
	}
	a := f.newAudience(lost, "news", 5)
	a.publish(lost, 10)
	set("auto")
	a.publish(lost, 10)
	f.awaitCopies(3, f.boxes...)
	f.destroy(lost)
	a.resume(rest[0])
	f.awaitCopies(3, rest...)
	set("1")
	f.awaitCopies(1, rest...)
	a.publish(rest[1], 10)
	a.resume(rest[2])
}

// TestLeaveWithCopies checks that the sessions of a node that leaves at once stay in the cluster.
func TestLeaveWithCopies(t *testing.T) {
	f := startReplicated(t, 3, 3, nil)
	leaver, rest := f.boxes[0], f.boxes[1:]
	a := f.newAudience(leaver, "news", 5)
	a.publish(leaver, 10)
	f.must(leaver, "POST", "/api/node/cluster/leave", map[string]bool{"now": true})
	a.resume(rest[0])
	f.awaitCopies(1, rest...)
	f.stop(leaver)
	f.start(leaver)
	f.awaitCopies(3, f.boxes...)
	a.publish(leaver, 10)
	a.resume(leaver)
}

// TestRecoverFromOneCopy destroys two of three nodes. The third has all sessions after the operator has recovered it.
func TestRecoverFromOneCopy(t *testing.T) {
	f := startReplicated(t, 3, 3, nil)
	survivor := f.boxes[2]
	lost, own := f.newAudience(f.boxes[0], "lost", 5), f.newAudience(survivor, "own", 5)
	f.destroy(f.boxes[1]) // from here on, every commit needs the survivor's copy
	lost.publish(f.boxes[0], 10)
	own.publish(f.boxes[0], 10)
	f.destroy(f.boxes[0])
	testkit.Eventually(t, "the cluster is recovered", func() bool {
		a, err := survivor.Call("POST", "/api/node/cluster/recover", map[string]bool{"force": true})
		// The recovery restarts the node, which on a busy machine can close the connection before the response.
		return err == nil && a.Status/100 == 2 || strings.Contains(survivor.Log.String(), "cluster recovered")
	})
	lost.resume(survivor)
	own.resume(survivor)
	f.start(f.others(survivor)...)
	f.awaitCopies(3, f.boxes...)
}

// TestEmptyNodeAwaitsCluster checks that a replacement which cannot join yet gives no client an empty session.
func TestEmptyNodeAwaitsCluster(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"cluster.start_wait": "1s"})
	lost, rest := f.boxes[0], f.boxes[1:]
	a := f.newAudience(lost, "news", 3)
	a.publish(lost, 5)
	f.stop(rest[0])
	f.destroy(lost)
	f.start(lost)
	testkit.Eventually(t, "the client is rejected", func() bool {
		err := a.clients[0].enter(lost)
		if err == nil {
			t.Fatal("a node that has not joined has accepted a persistent client")
		}
		return errors.Is(err, packet.ServerUnavailable)
	})
	f.start(rest[0])
	a.resume(lost)
	f.awaitCopies(3, f.boxes...)
	for _, b := range f.boxes { // the last one has no quorum
		p := b.Process
		f.stop(b)
		if code, _ := p.Wait(); code != 0 {
			t.Errorf("%s has exited with code %d", b.Name, code)
		}
	}
}

// TestNewHomeWithNodeDown checks that two running nodes both serve clients, even if one of them has a new home.
func TestNewHomeWithNodeDown(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"cluster.start_wait": "1s", "cluster.replication.restart_grace": "1s"})
	returned, down, other := f.boxes[0], f.boxes[1], f.boxes[2]
	a := f.newAudience(returned, "news", 3)
	a.publish(returned, 5)
	f.kill(returned)
	f.awaitReplication(other, "the home is retired", func(r api.Replication) bool { return len(r.Homes) == 2 })
	f.kill(down)
	f.start(returned)
	a.resume(returned)
	a.publish(returned, 5)
	f.start(down)
	f.awaitCopies(3, f.boxes...)
	a.resume(down)
	for _, b := range f.boxes {
		if strings.Contains(b.Log.String(), "record the adoption: already exists") {
			t.Errorf("%s has tried to adopt a retired home", b.Name)
		}
	}
}

// TestJoinWaitsForCopies checks that a cluster that is formed by hand replicates by default, and that a joining node
// accepts no clients before its home has copies.
func TestJoinWaitsForCopies(t *testing.T) {
	f := newFleet(t, 3, map[string]string{
		"cluster.replication.copies": "", "cluster.start_wait": "30s", "cluster.discovery": "manual", "cluster.static.seeds": "",
	})
	f.start(f.boxes...)
	for _, b := range f.boxes {
		f.agree(1, b)
	}
	first, last := f.boxes[0], f.boxes[2]
	for _, b := range f.boxes[1:] {
		f.must(b, "POST", "/api/node/cluster/join", map[string]any{"node": first.Settings["cluster.listen"], "force": true})
	}
	if h := f.homeOf(last); len(h.Copies) < 2 {
		t.Fatalf("the join has returned although the node's home has %d copies", len(h.Copies))
	}
	a := f.newAudience(last, "news", 3)
	a.publish(last, 5)
	f.awaitCopies(3, f.boxes...)
	f.destroy(last)
	a.resume(first)
}
