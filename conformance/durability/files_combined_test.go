package durability

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file has the cases of TestDamagedFiles that involve several files, or a running node.

func emptyFile(path string) error { return os.Truncate(path, 0) }

// damageAll damages all files that match the patterns, which are separated by spaces.
func (x *installation) damageAll(t *testing.T, patterns string, damage func(path string) error) {
	for pattern := range strings.FieldsSeq(patterns) {
		paths, _ := filepath.Glob(filepath.Join(x.Dir, pattern)) // the patterns are valid
		if len(paths) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, path := range paths {
			testkit.Must(t, damage(path))
		}
	}
}

func (x *installation) damageSeveralFiles(t *testing.T) {
	for _, c := range []struct {
		name, patterns string
		damage         func(path string) error
		want           outcome
	}{
		{"only the store is left", "[^s]* seal.key store.*", os.RemoveAll, restored},
		{"store of 0.7.0", "store store.home", os.RemoveAll, losesAll},
		{"certificate and key", "certs/*", zeroSector, repaired},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := x.clone(t)
			x.damageAll(t, c.patterns, c.damage)
			if _, err := x.start(); err == nil { // a failed start must not make the next one succeed
				t.Fatal("the node starts")
			}
			x.expect(t, c.want)
		})
	}
}

func (x *installation) damageWhileRunning(t *testing.T) {
	for _, c := range []struct {
		name, patterns string
		damage         func(path string) error
		failure        string // of the shutdown, or "" if that saves everything
	}{
		{"empty journal", "store/*.log", emptyFile, ""},
		{"zeroed journal", "store/*.log", zeroSector, ""},
		{"no raft directory", "raft", os.RemoveAll, ""},
		{"no key", "seal.key cookie", os.Remove, ""},
		{"no raft directory and no lock", "raft lock", os.RemoveAll, "stop metadata: .*raft.db was deleted"},
		{"no store", "store", os.RemoveAll, "(?s)fix=.do not stop.*stop store: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.SkipInMergeCheck(t)
			x := x.clone(t)
			_, err := x.start()
			testkit.Must(t, err)
			x.damageAll(t, c.patterns, c.damage)
			if err := x.stop(); (err != nil) != (c.failure != "") {
				t.Fatalf("the shutdown returns %v\n%s", err, &x.Process.Output)
			}
			if c.failure != "" {
				mustMatch(t, x.Process.Output.String(), c.failure)
				return
			}
			x.expect(t, starts)
		})
	}
}

// loseKey damages seal.key while the node cannot read the copy in its log.
func (x *installation) loseKey(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	hasAlarm := func(t *testing.T, x *installation) bool {
		return strings.Contains(x.run(t, "alarms --json"), "seal.key cannot decrypt")
	}
	t.Run("with a backup", func(t *testing.T) {
		x := x.clone(t)
		x.Settings["cluster.listen"] = "off"
		x.damageAll(t, "seal.key", flipBit)
		_, err := x.start()
		testkit.Must(t, err)
		testkit.Eventually(t, "the alarm is raised", func() bool { return hasAlarm(t, x) })
		x.run(t, "banned add client_id latecomer")
		testkit.Must(t, x.stop())
		x.run(t, "store repair --metadata-from "+x.backup)
		x.expect(t, starts)
		mustMatch(t, x.run(t, "banned list"), "latecomer")
	})
	t.Run("without a backup", func(t *testing.T) {
		x := x.clone(t)
		x.damageAll(t, "seal.key cookie", os.Remove)
		mustMatch(t, x.run(t, "store repair"), `created again.*sink "web"`)
		_, err := x.start()
		testkit.Must(t, err)
		testkit.Eventually(t, "the alarm is raised", func() bool { return hasAlarm(t, x) })
		x.run(t, "sinks delete web")
		x.run(t, "apikeys delete "+appID)
		x.run(t, "apikeys add "+appID)
		testkit.Eventually(t, "the alarm ends", func() bool { return !hasAlarm(t, x) })
		testkit.Must(t, x.stop())
		mustMatch(t, x.run(t, "store check"), "no damage")
		x.expect(t, starts)
	})
}

func (x *installation) truncateJournal(t *testing.T) {
	path := x.find("store/*.log")
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.Must(t, os.Truncate(path, int64(victims(content)[0])))
	if report := x.run(t, "store repair"); strings.Contains(report, "nothing in them was acknowledged") {
		t.Errorf("the report denies the loss:\n%s", report)
	}
}

func (x *installation) loseQueueName(t *testing.T) {
	path := x.find("store/*.log")
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.WriteFile(t, path, []byte(strings.ReplaceAll(string(content), "events", "xxxxxx")))
	mustMatch(t, x.run(t, "store repair"), "lost all of its messages")
}
