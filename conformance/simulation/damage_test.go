package simulation

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// filesWith returns, by path, the contents of the files in m's data directory that match a pattern and contain a text.
func (m *machine) filesWith(pattern, text string) map[string][]byte {
	paths, err := filepath.Glob(filepath.Join(m.Dir, pattern))
	testkit.Must(m.w.t, err)
	found := map[string][]byte{}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		testkit.Must(m.w.t, err)
		if bytes.Contains(data, []byte(text)) {
			found[path] = data
		}
	}
	if len(found) == 0 {
		m.w.t.Fatalf("no file %s of %s contains %q", pattern, m, text)
	}
	return found
}

// loseEndOfCopy queues n messages on the first node while the third is down. The second node then crashes, and damage changes its copy
// of that journal. before is that file without the messages. The first node is unreachable for 40 seconds, during which the others run.
func (w *world) loseEndOfCopy(n int, damage func(file, before []byte)) {
	a, b, c := w.members[0], w.members[1], w.members[2]
	w.faulted.Store(true)
	w.damaged.Store(true)
	s, p := w.connect(a, "offline-device", false), w.connect(a, "p", true)
	s.subscribe("t", 1)
	s.Leave()
	w.awaitSettled()
	c.Stop()
	time.Sleep(5 * time.Second)
	const copies = "replicas/*.copy/*.log"
	before := b.filesWith(copies, "offline-device")
	for i := range n {
		p.publish("t", 1, fmt.Sprint("message-", i))
	}
	w.setPaths(a, simnet.Path{Cut: true})
	b.kill()
	for path, file := range b.filesWith(copies, "message-0") {
		damage(file, before[path])
		testkit.WriteFile(w.t, path, file)
	}
	b.start()
	c.start()
	time.Sleep(40 * time.Second)
	w.Heal()
}

func (w *world) awaitAlarm(m *machine, want alarm.Alarm) {
	w.await(m.String()+" raises "+want.ID, func() error {
		raised := m.Process.Node.Load().Engine().Alarms().List()
		for _, a := range raised {
			if a.ID == want.ID && a.Severity == want.Severity {
				return nil
			}
		}
		return fmt.Errorf("its alarms are %v", raised)
	})
}

// A copy whose end has become zeros is damaged, so the home waits for its intact copy.
func TestZerosAtTheEndOfACopy(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.loseEndOfCopy(100, func(file, _ []byte) { clear(file[bytes.Index(file, []byte("message-30")):]) })
		w.awaitReady(w.members[0])
		w.awaitSettled()
		w.collect(100, w.connect(w.members[0], "offline-device", false))
		w.awaitAlarm(w.members[1], alarm.CopyDamaged.New(""))
	})
}

// A copy that was rolled back looks intact, and is adopted. The owner reports the loss when it returns, and keeps its files.
func TestOwnerKeepsWhatTheAdopterLacked(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.loseEndOfCopy(1, func(file, before []byte) { copy(file, before) })
		w.awaitAlarm(w.members[0], alarm.ReplicationContradicted.New(""))
		time.Sleep(time.Minute) // copies of retired homes are deleted by then
		w.members[0].filesWith("replicas/*.contradicted/*.log", "message-0")
	})
}
