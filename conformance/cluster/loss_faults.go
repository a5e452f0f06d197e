//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// loss is one way to lose a node. When do returns, all nodes are running and connected again.
type loss struct {
	name string
	do   func(r *lossRun, victim *node) error
}

// The kinds of loss. LACEWING_CLUSTER_FAULT matches their names.
var (
	lostDisk       = loss{"a lost disk", func(r *lossRun, n *node) error { return r.destroy(n) }}
	replacedAtOnce = loss{"an immediate replacement", (*lossRun).replaceAtOnce}
	lostInMoves    = loss{"a loss during moves", (*lossRun).destroyDuringMoves}
	crashed        = loss{"a crash that keeps the disk", (*lossRun).crash}
	pausedOwner    = loss{"a paused owner returns", (*lossRun).pauseOwner}
	isolatedOwner  = loss{"a partitioned owner returns", (*lossRun).isolateOwner}
	adopterDies    = loss{"the adopter dies", (*lossRun).killAdopter}
	noQuorum       = loss{"no quorum", (*lossRun).killQuorum}
	flippedBit     = loss{"a lost disk and a flipped bit", (*lossRun).destroyAfterDamage}
	hungDisk       = loss{"a hung disk", (*lossRun).hangDisk}
	rolledBack     = loss{"a rolled-back directory", (*lossRun).rollBack}
	twoLost        = loss{"two lost disks", func(r *lossRun, n *node) error {
		rest := r.others(n)
		return r.destroy(n, rest[r.random.IntN(len(rest))])
	}}
)

// wipe kills the nodes and deletes their data. It returns the time of the failure.
func (r *lossRun) wipe(victims ...*node) (time.Time, error) {
	for _, n := range victims {
		n.kill()
	}
	r.lost += len(victims)
	return r.failed(), each(victims, (*node).Wipe)
}

// destroy loses nodes with their disks, and starts empty ones after the clients have resumed.
func (r *lossRun) destroy(victims ...*node) error {
	if err := r.prepare(victims[0]); err != nil {
		return err
	}
	failure, err := r.wipe(victims...)
	if err != nil {
		return err
	}
	return r.replace(failure, victims...)
}

// replace starts empty nodes in place of the victims, after their clients have resumed.
func (r *lossRun) replace(failure time.Time, victims ...*node) error {
	if err := r.awaitResumed(failure, victims...); err != nil {
		return err
	}
	return each(victims, (*node).start)
}

// replaceAtOnce starts the empty node before the others have noticed the loss, as an orchestrator would.
func (r *lossRun) replaceAtOnce(n *node) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	failure, err := r.wipe(n)
	if err != nil {
		return err
	}
	return r.restart(failure, n)
}

// restart starts a killed node while its clients try to resume.
func (r *lossRun) restart(failure time.Time, n *node) error {
	started := make(chan error, 1)
	go func() { started <- n.start() }()
	return errors.Join(r.awaitResumed(failure, n), <-started)
}

// destroyDuringMoves loses a node while sessions move from it, to it and between the other nodes. The publishers of
// the other nodes move just afterward, while their messages for the victim are still queued.
func (r *lossRun) destroyDuringMoves(n *node) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	r.scattered.Store(true)
	defer r.scattered.Store(false)
	for _, c := range r.groups {
		for _, s := range c.subscribers {
			s.Move()
		}
	}
	r.abandon(n)
	r.rest(r.randomDuration(0, 60*time.Millisecond))
	failure, err := r.wipe(n)
	if err != nil {
		return err
	}
	r.rest(r.randomDuration(0, time.Second))
	for _, c := range r.groups {
		for _, p := range c.publishers {
			p.Leave(c.node.MQTT)
		}
	}
	return r.replace(failure, n)
}

// crash kills a node and restarts it on its data, before, during or after the adoption of its home.
func (r *lossRun) crash(n *node) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	n.kill()
	r.lost++
	failure := r.failed()
	r.rest(r.randomDuration(0, 5*time.Second))
	return r.restart(failure, n)
}

// destroyAfterDamage loses a node right after a bit has flipped in one of the copies of its home.
func (r *lossRun) destroyAfterDamage(n *node) error {
	s, err := n.replication()
	if err != nil {
		return err
	}
	home := s.Homes[slices.IndexFunc(s.Homes, func(h api.Home) bool { return h.Owner == n.Name })]
	holder := r.others(n)[r.random.IntN(len(r.nodes)-1)]
	if err := r.prepare(n); err != nil {
		return err
	}
	if err := flipBit(filepath.Join(holder.Dir, "replicas", home.Id+".copy")); err != nil {
		return err
	}
	failure, err := r.wipe(n)
	if err != nil {
		return err
	}
	return r.replace(failure, n)
}

// flipBit damages the middle of the oldest segment in dir.
func flipBit(dir string) error {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is valid
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			continue // it has just been compacted
		}
		data, err := io.ReadAll(f)
		if at := len(bytes.TrimRight(data, "\x00")) / 2; err == nil {
			_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
		}
		return errors.Join(err, f.Close())
	}
	return fmt.Errorf("%s has no segment", dir)
}

// hangDisk freezes the file system of a node until it has stopped leading and its clients have resumed elsewhere.
func (r *lossRun) hangDisk(n *node) error {
	const message = "disk hangs"
	before := n.logged(message)
	return r.cutOff(n, func() error {
		if err := n.volume.Freeze(); err != nil {
			return err
		}
		return r.poll(n.Name+" notices that its disk hangs", restoreWithin, func() (bool, string) { return n.logged(message) > before, "" })
	}, n.volume.Thaw)
}

// rollBack loses a node twice. The second time, it starts on the data that it had at the first loss.
func (r *lossRun) rollBack(n *node) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	n.kill()
	r.lost++
	if err := r.awaitResumed(r.failed(), n); err != nil {
		return err
	}
	snapshot := n.Dir + ".snapshot"
	if out, err := exec.Command("cp", "-a", n.Dir, snapshot).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", n.Dir, err, out)
	}
	for _, step := range []func() error{n.start, r.awaitRestored, func() error { return r.witness.check(r) }, r.gather, func() error { return r.prepare(n) }} {
		if err := step(); err != nil {
			return err
		}
	}
	failure, err := r.wipe(n)
	if err = errors.Join(err, os.Rename(snapshot, n.Dir)); err != nil {
		return err
	}
	return r.replace(failure, n)
}

// pauseOwner suspends a node until its clients have resumed elsewhere. It then continues with its old sessions.
func (r *lossRun) pauseOwner(n *node) error {
	return r.cutOff(n, n.Pause, n.Resume)
}

// isolateOwner partitions a node until its clients have resumed elsewhere.
func (r *lossRun) isolateOwner(n *node) error {
	return r.cutOff(n,
		func() error { return r.net.Filter(r.between([]*node{n}, r.others(n), realcluster.Drop)) },
		func() error { return errors.Join(r.checkMinority(n), r.net.Heal()) })
}

// cutOff makes a node unreachable with begin, waits until its clients have resumed, and calls end.
func (r *lossRun) cutOff(n *node, begin, end func() error) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	r.avoided.Store(n)
	defer r.avoided.Store(nil)
	if err := begin(); err != nil {
		return err
	}
	r.lost++
	failure := r.failed()
	r.rest(time.Second) // the clients keep sending until their keep-alive times out
	r.abandon(n)
	return errors.Join(r.awaitResumed(failure, n), end())
}

// killAdopter loses a node, and kills the node that adopts its home. The adopter also loses its disk if the cluster
// tolerates two losses. Otherwise it is restarted, and the clients have to wait for that.
func (r *lossRun) killAdopter(n *node) error {
	if err := r.prepare(n); err != nil {
		return err
	}
	if _, err := r.wipe(n); err != nil {
		return err
	}
	adopter, err := r.awaitAdopter(n)
	if err != nil {
		return err
	}
	r.rest(r.randomDuration(0, 100*time.Millisecond))
	adopter.kill()
	r.lost++
	if r.copies < 5 {
		return each([]*node{n, adopter}, (*node).start)
	}
	if err := errors.Join(r.awaitResumed(time.Now(), n, adopter), adopter.Wipe()); err != nil {
		return err
	}
	return each([]*node{n, adopter}, (*node).start)
}

// awaitAdopter returns the node that hosts the home of a lost node.
func (r *lossRun) awaitAdopter(lost *node) (adopter *node, err error) {
	// The adoption can be over within a second, which the backoff of poll could miss.
	for limit := time.Now().Add(restoreWithin); time.Now().Before(limit); r.rest(10 * time.Millisecond) {
		for _, n := range r.others(lost) {
			s, err := n.replication()
			if err != nil {
				return nil, err
			}
			i := slices.IndexFunc(s.Homes, func(h api.Home) bool { return h.Owner == lost.Name })
			if i >= 0 && s.Homes[i].Host == n.Name {
				return n, nil
			}
			if i < 0 { // already retired, so any node is as good as the adopter
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("no node has adopted the home of %s (G10)", lost.Name)
}

// killQuorum kills all nodes except one, checks what that node still accepts, and restarts the others on their data.
func (r *lossRun) killQuorum(survivor *node) error {
	victims := r.others(survivor)
	if err := r.prepare(victims[0]); err != nil {
		return err
	}
	for _, n := range victims {
		n.kill()
	}
	r.failed()
	if err := errors.Join(r.checkMinority(survivor), each(victims, (*node).start)); err != nil {
		return err
	}
	return r.awaitRestored()
}

// checkMinority checks that a node without a quorum acknowledges no message, and that it still serves clean sessions at QoS 0.
func (r *lossRun) checkMinority(n *node) error {
	if err := r.poll(n.Name+" disconnects its persistent clients (G12)", load.Timeout, func() (bool, string) {
		for id, x := range clientsOf(r.groups[r.index(n)]) {
			if x.Where() == n.MQTT {
				return false, id
			}
		}
		return true, ""
	}); err != nil {
		return err
	}
	var conns [2]*load.Conn
	for i := range conns {
		c, err := r.admit(n, load.Hello{ID: fmt.Sprint("minority-", i), Clean: true})
		if err != nil {
			return fmt.Errorf("G12: %w", err)
		}
		defer c.Close()
		conns[i] = c
	}
	publisher, subscriber := conns[0], conns[1]
	x := &witness{id: "minority/local"}
	err := subscriber.Subscribe(x.id, 0)
	if err == nil {
		err = publisher.Write(wire.Publish{Topic: x.id, Payload: "local"}.Bytes(5))
	}
	if err == nil {
		err = x.await(subscriber, "local", load.Timeout)
	}
	if err != nil {
		r.ledger.Broken("G12: %s does not serve clean sessions without a quorum: %v", n.Name, err)
		return nil
	}
	if c, _, err := load.Connect(n.MQTT, 5, load.Hello{ID: "minority-persistent"}); err == nil {
		r.ledger.Broken("G12: %s accepted a persistent session without a quorum", n.Name)
		_ = c.Close() // the error does not matter here
	}
	if err := publisher.Write(wire.Publish{Topic: "minority/unknown", Payload: "unsafe", QoS: 1, ID: 2}.Bytes(5)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	if p, err := publisher.Await(ctx); err == nil && p.Type == wire.TypePuback && p.Code < 0x80 {
		r.ledger.Broken("G12: %s acknowledged a message without a quorum", n.Name)
	}
	return nil
}
