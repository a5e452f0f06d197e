package simulation

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file checks that any two of three machines serve, whatever has happened before.

const (
	// quorumTime is how soon after the last fault they do. It covers restart_grace, and then an adoption by the tiebreaker.
	quorumTime = 45 * time.Second
	// turnoverLength is the least number of failures and returns before that check.
	turnoverLength = 6
)

// loseOneAfterTurnover has machines fail and return in any order, until one stays down. That one returns only after the others have served.
func (w *world) loseOneAfterTurnover(*machine) {
	repairs := map[*machine]func(){}
	for i := 0; i < turnoverLength || len(repairs) != 1; i++ {
		m := pick(w.random, w.members)
		switch repair := repairs[m]; {
		case repair != nil:
			repair()
			delete(repairs, m)
		case len(repairs) < 2:
			w.awaitBusy(m)
			w.noteOutageWithout(m)
			repairs[m] = pick(w.random, []fault{(*world).crash, (*world).crash, (*world).crash, (*world).powerOff, (*world).isolate})(w, m)
		default:
			continue
		}
		w.pause(time.Second, 5*time.Second, 15*time.Second, 30*time.Second)
	}
	for down, repair := range repairs {
		w.checkQuorumServes(down)
		repair()
	}
	for _, m := range w.members {
		w.awaitReady(m)
	}
}

// noteOutageWithout tells the model if m is about to fail while a machine that has returned is not ready yet.
func (w *world) noteOutageWithout(m *machine) {
	for _, other := range without(w.running(), m) {
		if other.Process.Node.Load() == nil || !other.isTiebreaker.Load() && !other.healthy.Load() {
			time.AfterFunc(electionTime, w.disturb(outage, m))
			return
		}
	}
}

// checkQuorumServes requires full service without one machine. If only that machine may have some acknowledged data, an alarm
// that names it is enough.
func (w *world) checkQuorumServes(down *machine) {
	w.t.Helper()
	began, mayBeNeeded := time.Now(), w.history.unreplicated || w.damaged.Load()
	w.note("%s stays down", down)
	for {
		err := w.checkServiceWithout(down)
		switch took := time.Since(began).Round(pollInterval); {
		case err == nil:
			w.t.Logf("served without %s after %v", down, took)
			return
		case mayBeNeeded && w.isAskedFor(down):
			w.t.Logf("asked for %s after %v", down, took)
			return
		case took > quorumTime:
			w.t.Fatalf("no service without %s after %v: %v\n%s", down, took, err, w.describeAlarms(down))
		}
		time.Sleep(time.Second)
	}
}

// checkServiceWithout returns an error unless the other servers admit new clients and acknowledge messages, and the consumers have
// their sessions.
func (w *world) checkServiceWithout(down *machine) error {
	for _, m := range without(w.servers(), down) {
		if err := m.CheckReady(); err != nil {
			return fmt.Errorf("%s is not ready: %w", m, err)
		}
		if err := w.devices.checkServes(m); err != nil {
			return err
		}
	}
	for _, d := range w.devices.consumers {
		var err error
		w.history.update(func() { // one that has left by itself is absent
			if l, id := d.link, d.hello.ClientID; l.session == nil || l.ending == lost || l.ending == "" && l.node == down.String() {
				d.nextNode = without(w.servers(), down)[0] // it may ignore the health checks
				err = fmt.Errorf("%s has not resumed its session:%s", id, w.history.excerpt(id, now(), nil))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// isAskedFor reports whether another node has an alarm that says that sessions wait for a machine.
func (w *world) isAskedFor(down *machine) bool {
	want := alarm.AdoptionStalled.ID() + ": .*Start " + down.Name
	if w.history.unreplicated {
		want = alarm.NodeDown.IDFor(down.Name)
	}
	return regexp.MustCompile(want).MatchString(w.describeAlarms(down))
}

// describeAlarms lists the alarms of the other members, one on each line.
func (w *world) describeAlarms(down *machine) string {
	var text strings.Builder
	for _, m := range without(w.members, down) {
		if e := m.Engine.Load(); e != nil {
			for _, a := range e.Alarms().List() {
				fmt.Fprintf(&text, "%s has %s: %s\n", m, a.ID, a.Summary)
			}
		}
	}
	return text.String()
}

// One of the two machines that run has lost its copies, so the other one cannot know that its own are complete.
func TestAlarmNamesTheMachineThatIsNeeded(t *testing.T) {
	simulate(t, 1, func(w *world) {
		needed, emptied := w.members[0], w.members[1]
		w.damaged.Store(true)
		restartEmptied, restartNeeded := w.crash(emptied), w.crash(needed)
		testkit.Must(w.t, os.RemoveAll(filepath.Join(emptied.Dir, "replicas")))
		restartEmptied()
		w.checkQuorumServes(needed)
		if !w.isAskedFor(needed) {
			w.t.Errorf("no alarm asks for %s:\n%s", needed, w.describeAlarms(needed))
		}
		restartNeeded()
	})
}

// The calls of many failed elections still wait for a node that is down. They must not take the place of the next leader's.
func TestNodeCatchesUpAfterFailedElections(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.awaitSettled()
		leader, late, other := w.leaderFirst()
		restartLate := w.crash(late)
		heal := w.separateAll(leader)
		time.Sleep(time.Minute)
		heal()
		w.awaitReady(other)
		time.Sleep(21 * time.Second) // raft would just have begun its longest pause
		restartLate()
		began := time.Now()
		w.awaitReady(late)
		if took := time.Since(began); took > electionTime {
			w.t.Errorf("%s has taken %v to become ready", late, took)
		}
	})
}
