//go:build linux && integration

package cluster_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// smallSegments keeps the data directories small enough to copy.
var smallSegments = map[string]string{"store.segment_size": "1MB"}

// ctl runs "lacewing ctl" on a node, and returns what it prints.
func (f *fleet) ctl(b *box, args ...string) (string, error) {
	out, err := exec.Command(testkit.Lacewing(f.t), append([]string{"ctl", "--data-dir", b.Dir}, args...)...).CombinedOutput()
	return string(out), err
}

// alerts returns the alerts of the cluster as a node reports them, one per line.
func (b *box) alerts() (text string, err error) {
	var list lacewing.Troubles
	err = b.Get("/api/lacewing/v1/troubles", &list)
	for _, t := range list.Items {
		name := ""
		if t.Name != nil {
			name = *t.Name
		}
		text += fmt.Sprintln(t.Kind, name, t.Message)
	}
	return text, err
}

// awaitAlert waits until a node reports an alert that matches a regular expression, and returns it.
func (f *fleet) awaitAlert(b *box, pattern string) (alert string) {
	f.t.Helper()
	testkit.Must(f.t, testkit.Poll(f.t.Context(), testkit.Timeout, func() error {
		all, err := b.alerts()
		if alert = regexp.MustCompile(".*" + pattern + ".*").FindString(all); alert == "" {
			return fmt.Errorf("%s has no alert that matches %q (%v):\n%s", b.Name, pattern, err, all)
		}
		return nil
	}))
	return alert
}

// awaitNoAlert waits until a node reports no alert that matches a regular expression.
func (f *fleet) awaitNoAlert(b *box, pattern string) {
	f.t.Helper()
	testkit.Must(f.t, testkit.Poll(f.t.Context(), testkit.Timeout, func() error {
		all, err := b.alerts()
		if err == nil && regexp.MustCompile(pattern).MatchString(all) {
			err = fmt.Errorf("%s still has an alert that matches %q:\n%s", b.Name, pattern, all)
		}
		return err
	}))
}

var advisedCommand = regexp.MustCompile(`lacewing ctl (.*?)(?:\\?"|\.(?: |$)|$)`)

// follow runs the first command in the text of an alert.
func (f *fleet) follow(b *box, alert string) {
	f.t.Helper()
	m := advisedCommand.FindStringSubmatch(alert)
	if m == nil {
		f.t.Fatalf("the alert names no command: %s", alert)
	}
	if out, err := f.ctl(b, strings.Fields(m[1])...); err != nil {
		f.t.Fatalf("%s: %v: %s", m[0], err, out)
	}
}

func (b *box) isReady() bool {
	a, err := b.Call("GET", "/readyz", nil)
	return err == nil && a.Status == 200
}

// awaitRetired waits until a node sees only the given number of homes.
func (f *fleet) awaitRetired(b *box, homes int) {
	f.t.Helper()
	f.awaitReplication(b, "the home is retired", func(r api.Replication) bool { return len(r.Homes) == homes })
}

// awaitDeleted waits until a node has deleted its copy of a home.
func (f *fleet) awaitDeleted(b *box, home string) {
	f.t.Helper()
	testkit.Eventually(f.t, b.Name+" deletes the old journal", func() bool {
		_, err := os.Stat(filepath.Join(b.Dir, "replicas", home+".copy"))
		return os.IsNotExist(err)
	})
}

func TestRetiredJournalIsDeleted(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner := f.boxes[0]
	old := f.homeOf(owner).Id
	f.kill(owner)
	for _, b := range f.others(owner) { // after this, no copy can tell the old journal that it was adopted
		f.awaitDeleted(b, old)
	}
	f.start(owner)
	f.awaitCopies(3, f.boxes...)
	f.awaitDeleted(owner, old)
}

// TestKilledNodeIsAdoptedAtOnce kills a follower, and then the leader. With the long heartbeat, the order of the log lines
// does not depend on the load of the machine.
func TestKilledNodeIsAdoptedAtOnce(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"cluster.heartbeat": "3s", "cluster.start_wait": "30s", "store.segment_size": "1MB"})
	leader := f.leader(f.boxes[0])
	for _, victim := range []*box{f.others(leader)[0], leader} {
		rest := f.others(victim)
		a := f.newAudience(victim, "news-"+victim.host, 10)
		a.publish(victim, 3)
		logged := func(text string) int { return strings.Count(rest[0].Log.String()+rest[1].Log.String(), text) }
		adoptions, outages := logged("adopting the sessions"), logged("node is down")
		f.kill(victim)
		testkit.Eventually(t, "the home is adopted", func() bool { return logged("adopting the sessions") > adoptions })
		if logged("node is down") > outages {
			t.Errorf("the home of %s was adopted only after three missed heartbeats", victim.Name)
		}
		a.resume(rest[0])
		if victim != leader {
			f.start(victim)
			f.awaitCopies(3, f.boxes...)
		}
	}
}

// TestHungDisk freezes the file system of the metadata leader.
func TestHungDisk(t *testing.T) {
	f, volumes := startOnVolumes(t)
	hung := f.leader(f.boxes[0])
	other := f.others(hung)[0]
	a := f.newAudience(hung, "news", 3)
	a.publish(hung, 5)
	testkit.Must(t, volumes[hung].Freeze())
	defer volumes[hung].Thaw() // before the nodes are killed
	a.publish(hung, 5)

	f.awaitAlert(other, "disk_hung.*"+hung.Name)
	if out, err := f.ctl(other, "cluster", "safe-to-stop"); err == nil {
		t.Errorf("with a hung disk on another node: %s", out)
	}
	testkit.Eventually(t, "another node leads", func() bool { return f.leader(other) != hung })
	f.must(other, "PUT", "/api/v3/configs/emqx", map[string]string{"key": "cluster.replication.replace_after", "value": "10m"})
	a.resume(other)
	if hung.isReady() {
		t.Error("the node with the hung disk is ready")
	}

	testkit.Must(t, volumes[hung].Thaw())
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(other, "disk_hung|under_replicated")
	a.publish(hung, 5)
	a.resume(hung)
}

// TestLostQuorumAlerts follows the advice to start the nodes that are down.
func TestLostQuorumAlerts(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	left := f.boxes[0]
	a := f.newAudience(left, "news", 1)
	a.publish(left, 5)
	f.cutPower(f.others(left)...)
	f.awaitAlert(left, "under_replicated")
	f.awaitAlert(left, "no_majority.*Start the nodes that are down")
	f.awaitAlert(left, "messages that must be persisted are rejected.*start")
	if all, _ := left.alerts(); strings.Contains(all, "disk") {
		t.Errorf("an alert blames the disk:\n%s", all)
	}
	if left.isReady() {
		t.Error("a node that rejects all persistent clients is ready")
	}
	f.start(f.others(left)...)
	f.awaitNoAlert(left, "no_majority|quorum|node_away|under_replicated|adoption_")
	testkit.Eventually(t, "the node is ready", left.isReady)
	a.resume(left)
}

// TestRemovedNodeRejoins follows the advice that a node gives after it was removed while it was down.
func TestRemovedNodeRejoins(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "cluster.discovery": "manual", "cluster.static.seeds": ""})
	first, removed := f.boxes[0], f.boxes[2]
	f.start(f.boxes...)
	for _, b := range f.boxes {
		f.agree(1, b)
	}
	for _, b := range f.boxes[1:] {
		f.must(b, "POST", "/api/node/cluster/join", map[string]any{"node": first.Settings["cluster.listen"], "force": true})
	}
	f.awaitCopies(3, f.boxes...)
	f.agree(3, f.boxes...)
	a := f.newAudience(removed, "news", 2)
	a.publish(removed, 5)
	f.kill(removed)
	testkit.Eventually(t, "the node is removed", func() bool {
		_, err := f.ctl(first, "cluster", "force-leave", removed.Name)
		return err == nil
	})
	f.start(removed)
	f.follow(removed, f.awaitAlert(removed, "cluster_removed"))
	if s, err := removed.status(); err != nil || s.State != api.Member || len(s.Members) != 3 {
		t.Errorf("right after the join: %+v, %v", s, err)
	}
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(removed, "cluster_removed")
	a.resume(removed)

	if out, err := f.ctl(removed, "cluster", "leave"); err != nil {
		t.Fatalf("leave: %v: %s", err, out)
	}
	a.publish(first, 5)
	a.resume(first)
}

// TestRemovedNodeIsDiscoveredAgain lets discovery admit a node that still has the journal of a retired home. A node asks for
// that if the leader's last message has told it of its removal or, as here, if it has lost its metadata.
func TestRemovedNodeIsDiscoveredAgain(t *testing.T) {
	for name, wait := range map[string]string{"while it starts": "5s", "after its start": "1ms"} {
		t.Run(name, func(t *testing.T) {
			f := startReplicated(t, 3, 3, smallSegments)
			first, removed := f.boxes[0], f.boxes[2]
			home := f.homeOf(removed).Id
			a := f.newAudience(removed, "news", 2)
			a.publish(removed, 5)
			f.kill(removed)
			for _, b := range f.others(removed) {
				f.awaitDeleted(b, home)
			}
			if out, err := f.ctl(first, "cluster", "force-leave", removed.Name); err != nil {
				t.Fatalf("force-leave: %v: %s", err, out)
			}
			testkit.Must(t, os.Rename(filepath.Join(removed.Dir, "raft"), filepath.Join(removed.Dir, "raft.old"))) // as a node that leaves does
			removed.Settings["cluster.start_wait"] = wait
			f.start(removed)
			f.awaitCopies(3, f.boxes...)
			a.resume(removed)
		})
	}
}

// TestRolledBackNode starts a node on a snapshot of its data directory whose home has been retired since.
func TestRolledBackNode(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner, other := f.boxes[0], f.boxes[1]
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	f.kill(owner)
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	testkit.Run(t, exec.Command("cp", "-a", owner.Dir, snapshot))
	f.awaitRetired(other, 2)
	f.start(owner)
	f.awaitCopies(3, f.boxes...)
	a.resume(owner)
	a.publish(owner, 5)

	f.stop(owner)
	testkit.Must(t, os.RemoveAll(owner.Dir))
	testkit.Must(t, os.Rename(snapshot, owner.Dir))
	f.start(owner)
	a.resume(owner)
	f.awaitCopies(3, f.boxes...)
	f.awaitAlert(owner, "replication_rolled_back.*old copy of its data directory")
}

// TestRolledBackQuorum starts two nodes without the third, which alone has the latest changes of the first one's home.
func TestRolledBackQuorum(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"store.segment_size": "1MB", "cluster.replication.restart_grace": "5m", "cluster.start_wait": "3s"})
	owner, stale, current := f.boxes[0], f.boxes[1], f.boxes[2]
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	forgotten := f.newAudience(owner, "forgotten", 1)
	f.awaitCaughtUp(owner)
	f.cutPower(f.boxes...)
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	testkit.Run(t, exec.Command("cp", "-a", owner.Dir, snapshot))

	f.start(owner, current)
	forgotten.publish(owner, 5)
	f.cutPower(owner, current)
	testkit.Must(t, os.RemoveAll(owner.Dir))
	testkit.Must(t, os.Rename(snapshot, owner.Dir))

	f.start(owner, stale)
	for range 3 { // the terms overtake those that the third node knows
		a.publish(owner, 5)
		f.cutPower(owner, stale)
		f.start(owner, stale)
	}
	a.publish(owner, 5)
	f.start(current)
	f.awaitAlert(current, "replication_rolled_back.*"+owner.Name)
	f.awaitCopies(3, f.boxes...)
	f.kill(stale)
	a.publish(owner, 5) // this needs the copy that was replaced
	a.resume(owner)
}

// TestSafeToStopIsConfirmed asks right after another node has stopped responding, long before it counts as down.
func TestSafeToStopIsConfirmed(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	f.awaitReplication(f.boxes[0], "it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
	f.pause(f.boxes[1])
	if s, err := f.boxes[0].status(); err != nil || s.Replication.SafeToStop {
		t.Errorf("got %+v, %v", s.Replication, err)
	}
}

// awaitNewHeartbeat waits until peer has answered a heartbeat that b has sent after the call. Each answer changes the round trip, and
// the first may be to an earlier heartbeat.
func (f *fleet) awaitNewHeartbeat(b, peer *box) {
	f.t.Helper()
	roundTrips := map[float64]bool{}
	testkit.Eventually(f.t, peer.Name+" answers two heartbeats of "+b.Name, func() bool {
		s, _ := b.status() // it has no members after an error
		for _, m := range s.Members {
			if m.Name == peer.Name && m.Network != nil && m.Network.RoundTripMs != nil {
				roundTrips[*m.Network.RoundTripMs] = true
			}
		}
		return len(roundTrips) > 2
	})
}

// startWithLargeHome starts three nodes, of which the first has a home that does not fit the memory of the others.
func startWithLargeHome(t *testing.T) *fleet {
	t.Helper()
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "node.memory_limit": "64MB"})
	large := f.boxes[0]
	large.Settings["node.memory_limit"] = "1GB"
	large.Settings["store.queue_memory"] = "0" // a queue that has moved to disk needs no memory on the adopter
	f.start(f.boxes...)
	f.awaitCopies(3, f.boxes...)
	f.fillQueue(large)
	return f
}

// TestAdoptionWaitsForMemory follows the advice to give a node more memory.
func TestAdoptionWaitsForMemory(t *testing.T) {
	f := startWithLargeHome(t)
	lost, rest := f.boxes[0], f.boxes[1:]
	a := f.newAudience(lost, "news", 1)
	a.publish(lost, 5)
	for _, b := range rest { // heartbeats carry the size of a home
		f.awaitNewHeartbeat(b, lost)
	}
	f.destroy(lost)
	f.awaitAlert(rest[0], "adoption_stalled.*node.memory_limit")
	for _, b := range rest {
		if strings.Contains(b.Log.String(), "adopting the sessions") {
			t.Fatalf("%s has adopted a home for which it has no memory", b.Name)
		}
	}
	f.stop(rest[0])
	rest[0].Settings["node.memory_limit"] = "1GB"
	f.start(rest[0])
	a.resume(rest[0])
	f.awaitNoAlert(rest[0], "adoption_stalled")
}

// TestNewClientsDuringStalledAdoption restarts both survivors, so that only their copies know the lost node's clients.
func TestNewClientsDuringStalledAdoption(t *testing.T) {
	f := startWithLargeHome(t)
	lost, rest := f.boxes[0], f.boxes[1:]
	a := f.newAudience(lost, "news", 3)
	a.publish(lost, 5)
	f.cutPower(f.boxes...)
	for _, b := range rest {
		b.Settings["cluster.replication.restart_grace"] = "0"
	}
	f.start(rest...)
	f.awaitAlert(rest[0], "adoption_stalled.*node.memory_limit")

	for i, b := range rest {
		fresh := f.newAudience(b, fmt.Sprint("fresh", i), 5)
		fresh.publish(b, 2)
		fresh.resume(b)
	}
	for _, w := range a.clients {
		if w.enter(rest[0]) == nil {
			t.Fatalf("%s is accepted without its session", w.id)
		}
	}
	f.start(lost)
	a.resume(rest[0])
}

// TestDamagedMetadataIsRepaired changes a user's name in the raft log of a running node.
func TestDamagedMetadataIsRepaired(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	b := f.leader(f.boxes[0])
	f.addUser(b, "operator")
	path := filepath.Join(b.Dir, "raft", "raft.db")
	data, err := os.ReadFile(path)
	testkit.Must(t, err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	testkit.Must(t, err)
	for _, at := range regexp.MustCompile("operator").FindAllIndex(data, -1) { // bbolt leaves old pages behind
		_, err = file.WriteAt([]byte("O"), int64(at[0]))
		testkit.Must(t, err)
	}
	testkit.Must(t, file.Close())
	f.awaitAlert(b, "metadata_damaged.*nothing was lost")
	testkit.Eventually(t, "the alarm is saved", func() bool {
		_, err := os.Stat(filepath.Join(b.Dir, "incidents.json"))
		return err == nil
	})
	f.kill(b)
	f.start(b)
	f.agree(3, f.boxes...)
	f.awaitAlert(b, "metadata_damaged")
	if !b.hasUser("operator") {
		t.Error("the user is missing after the repair")
	}
}

// TestRackAdvice follows the advice to spread the nodes over three racks.
func TestRackAdvice(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "store.segment_size": "1MB"})
	for i, rack := range []string{"east", "west", "west"} {
		f.boxes[i].Settings["cluster.replication.rack"] = rack
	}
	f.start(f.boxes...)
	f.awaitCopies(3, f.boxes...)
	moved := f.boxes[2]
	key := f.advisedKey(f.awaitAlert(f.boxes[0], "replication_racks.*rack west"), "restart each node that has moved with its new")
	f.stop(moved)
	moved.Settings[key] = "north"
	f.start(moved)
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(f.boxes[0], "replication_racks")
}

// advisedKey returns the configuration key that follows the given words in an alert.
func (f *fleet) advisedKey(alert, words string) string {
	f.t.Helper()
	m := regexp.MustCompile(words + ` ([a-z_.]*[a-z])`).FindStringSubmatch(alert)
	if m == nil {
		f.t.Fatalf("the alert does not say %q: %s", words, alert)
	}
	return m[1]
}

// TestRefusalAdvice follows the advice for a node that has been restarted with a wrong setting.
func TestRefusalAdvice(t *testing.T) {
	for _, wrong := range []string{"node.cookie", "cluster.name"} {
		t.Run(wrong, func(t *testing.T) {
			f := newFleet(t, 3, map[string]string{"cluster.name": "plant"})
			right, odd := f.boxes[0], f.boxes[2]
			f.start(f.boxes...)
			f.agree(3, f.boxes...)
			f.stop(odd)
			odd.Settings[wrong] = "that-of-another-cluster"
			f.start(odd)
			key := f.advisedKey(f.awaitAlert(right, "cluster_refused"), "restart it with the")
			f.stop(odd)
			odd.Settings[key] = right.Settings[key]
			f.start(odd)
			f.agree(3, f.boxes...)
			f.awaitNoAlert(right, "node_away")
		})
	}
}

// TestReplicationAdvice follows the advice for a cluster that was created by a release without replication.
func TestReplicationAdvice(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "store.segment_size": "1MB"})
	for _, b := range f.boxes { // such a release leaves its format, but no record of the directory's creation
		testkit.Must(t, os.MkdirAll(b.Dir, 0o700))
		testkit.WriteFile(t, filepath.Join(b.Dir, "format"), []byte("1\n"))
	}
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	lost, other := f.boxes[0], f.boxes[1]
	a := f.newAudience(lost, "news", 3)
	a.publish(lost, 5)
	f.follow(other, f.awaitAlert(other, "replication_recommended"))
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(other, "replication_recommended")
	f.destroy(lost)
	a.resume(other)
}

// TestLeaveWaitsForTheDrain asks a node to leave while it still has something to pass on.
func TestLeaveWaitsForTheDrain(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	leaver, other := f.boxes[0], f.boxes[1]
	a := f.newAudience(leaver, "news", 100)
	a.publish(leaver, 5)
	f.must(leaver, "POST", "/api/node/cluster/drain", nil)
	f.must(leaver, "POST", "/api/node/cluster/leave", nil)
	a.resume(other)
}

// fillQueue queues 50 MB for an offline session.
func (f *fleet) fillQueue(b *box) {
	f.t.Helper()
	f.newAudience(b, "backlog", 1)
	sent := 0
	testkit.Eventually(f.t, "the queue is filled", func() bool {
		c := f.visitSoon(b, "filler")
		defer c.Leave()
		// On a busy machine, this much data can delay the heartbeats until the journal loses its quorum for a moment.
		for sent < 100 && c.Publish("backlog", 1, false, strings.Repeat("x", 512<<10)) == nil {
			sent++
		}
		return sent == 100
	})
}

// damageCopy flips a bit in a node's copy of a home, where the copy has the given text.
func (f *fleet) damageCopy(b *box, home, text string) {
	f.t.Helper()
	f.damageJournal(filepath.Join(b.Dir, "replicas", home+".copy"), text)
}

func (f *fleet) damageJournal(dir, text string) {
	f.t.Helper()
	testkit.Eventually(f.t, dir+" has the text", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is valid
		return slices.ContainsFunc(files, func(path string) bool {
			data, _ := os.ReadFile(path) // the file may have been deleted
			at := bytes.Index(data, []byte(text))
			if at < 0 {
				return false
			}
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			testkit.Must(f.t, err)
			defer file.Close()
			_, err = file.WriteAt([]byte{data[at] ^ 1}, int64(at))
			testkit.Must(f.t, err)
			return true
		})
	})
}

// TestDamageIsRepaired damages a copy, and then the journal of a running node.
func TestDamageIsRepaired(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner, holder := f.boxes[0], f.boxes[1]
	home := f.homeOf(owner).Id
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	f.damageCopy(holder, home, "news")
	f.awaitAlert(holder, "copy_damaged.*"+owner.Name)
	testkit.Eventually(t, "the copy is replaced", func() bool {
		return strings.Count(holder.Log.String(), `msg="copy of a journal created" node=`+holder.Name+" home="+home) == 2
	})
	f.awaitCopies(3, f.boxes...)

	f.damageJournal(filepath.Join(owner.Dir, "store"), "news")
	f.awaitReplication(holder, "the damaged journal is given up", func(r api.Replication) bool {
		return !slices.ContainsFunc(r.Homes, func(h api.Home) bool { return h.Id == home })
	})
	f.awaitAlert(owner, "copy_damaged")
	a.resume(holder)
	f.awaitCopies(3, f.boxes...)
	f.stop(holder)
	f.start(holder)
	f.awaitAlert(holder, "copy_damaged")
}

// TestAdoptionWithDamagedCopy loses a node right after the copy on its first adopter has been damaged.
func TestAdoptionWithDamagedCopy(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner := f.boxes[0]
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	home := f.homeOf(owner).Id
	f.awaitCaughtUp(owner)
	f.damageCopy(f.firstAdopter(owner), home, "news")
	f.destroy(owner)
	a.resume(f.boxes[1])
	f.awaitRetired(f.boxes[1], 2)
}

// TestAdoptionWithLostCopy follows the advice for a home of which only one copy is left on two running nodes.
func TestAdoptionWithLostCopy(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner, holder, intact := f.boxes[0], f.boxes[1], f.boxes[2]
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	home := f.homeOf(owner).Id
	f.awaitCaughtUp(owner)
	f.cutPower(holder, owner)
	f.damageCopy(holder, home, "news")
	f.start(holder)
	f.follow(intact, f.awaitAlert(intact, "adoption_stalled.*"+holder.Name+".*damaged"))
	a.resume(intact)
	f.awaitAlert(intact, "replication_forced.*"+owner.Name)
	f.awaitNoAlert(intact, "adoption_stalled")
}

// TestHomeWithoutIntactCopy follows the advice for a home whose remaining copies are all damaged.
func TestHomeWithoutIntactCopy(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner, first, second := f.boxes[0], f.boxes[1], f.boxes[2]
	f.newAudience(owner, "news", 1).publish(owner, 5)
	healthy := f.newAudience(first, "other", 1)
	healthy.publish(first, 5)
	home := f.homeOf(owner).Id
	f.awaitCaughtUp(owner)
	f.cutPower(f.boxes...)
	f.damageCopy(first, home, "news")
	f.damageCopy(second, home, "news")
	f.start(first, second)
	f.follow(first, f.awaitAlert(first, "adoption_stalled.*discards these sessions.*force-leave"))
	testkit.Eventually(t, "the home is given up", func() bool {
		return strings.Contains(first.Log.String()+second.Log.String(), "id=home_lost")
	})
	f.awaitNoAlert(first, "adoption_stalled")
	late := f.newAudience(second, "late", 1)
	late.publish(first, 5)
	late.resume(second)
	healthy.resume(second)
}

// TestRecoveryNamesItsLosses recovers a cluster on a node that has copies of some homes only.
func TestRecoveryNamesItsLosses(t *testing.T) {
	f := startReplicated(t, 4, 3, smallSegments)
	holds := func(b, owner *box) bool {
		return slices.ContainsFunc(f.homeOf(owner).Copies, func(c api.HomeCopy) bool { return c.Node == b.Name })
	}
	survivor := f.boxes[slices.IndexFunc(f.boxes, func(b *box) bool { return !holds(b, f.boxes[0]) })]
	var alerts []string
	for _, owner := range f.boxes {
		if holds(survivor, owner) {
			alerts = append(alerts, "replication_forced.*"+owner.Name)
		} else {
			alerts = append(alerts, "home_lost.*"+owner.Name)
		}
	}
	f.cutPower(f.others(survivor)...)
	testkit.Eventually(t, "the cluster is recovered", func() bool {
		_, err := f.ctl(survivor, "cluster", "recover", "--force")
		return err == nil
	})
	for _, alert := range alerts {
		f.awaitAlert(survivor, alert)
	}
}

// TestLastVoterIsReplaced replaces all nodes, one at a time, while one home has no copy that could be adopted.
func TestLastVoterIsReplaced(t *testing.T) {
	f := startReplicated(t, 3, 3, map[string]string{"store.segment_size": "1MB", "cluster.start_wait": "1s"})
	owner := f.boxes[0]
	home := f.homeOf(owner).Id
	f.cutPower(f.boxes...)
	for _, b := range f.others(owner) {
		testkit.Must(t, os.RemoveAll(filepath.Join(b.Dir, "replicas", home+".copy")))
	}
	f.start(f.others(owner)...)
	for _, b := range f.boxes {
		f.destroy(b)
		f.start(b)
		f.agree(3, f.boxes...)
	}
	f.awaitAlert(owner, "home_lost.*"+owner.Name)
}

// TestDrainNamesRefusingNodes drains a node while both others are draining too.
func TestDrainNamesRefusingNodes(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	last := f.boxes[2]
	f.newAudience(last, "news", 4)
	for _, b := range f.boxes {
		f.must(b, "POST", "/api/node/cluster/drain", nil)
	}
	want := regexp.MustCompile("^" + f.boxes[0].Name + " has not accepted .*; " + f.boxes[1].Name + " has not accepted .*$")
	testkit.Eventually(t, "the progress names both nodes on one line", func() bool {
		s, err := last.status()
		return err == nil && s.Drain != nil && s.Drain.Note != nil && want.MatchString(*s.Drain.Note)
	})
}

// awaitCaughtUp waits until all copies of a node's home have its whole journal.
func (f *fleet) awaitCaughtUp(b *box) {
	f.t.Helper()
	testkit.Eventually(f.t, "the copies have caught up", func() bool {
		return !slices.ContainsFunc(f.homeOf(b).Copies, func(c api.HomeCopy) bool { return c.Lag == nil || *c.Lag > 0 })
	})
}

// firstAdopter returns the node that tries first to adopt the home of b.
func (f *fleet) firstAdopter(b *box) *box {
	f.t.Helper()
	s, err := b.status()
	testkit.Must(f.t, err)
	home := f.homeOf(b).Id
	others := slices.DeleteFunc(s.Members, func(m api.ClusterMember) bool { return m.Name == b.Name })
	first := slices.MaxFunc(others, func(x, y api.ClusterMember) int {
		return cmp.Compare(cluster.Affinity(home, x.Id), cluster.Affinity(home, y.Id))
	})
	return f.boxes[slices.IndexFunc(f.boxes, func(o *box) bool { return o.Name == first.Name })]
}
