package durability

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// An outcome is the step that the messages have asked for, and what is lost afterward.
type outcome string

const (
	starts    outcome = "start: all"
	drops     outcome = "start: most"
	repaired  outcome = "repair: all"
	losesSome outcome = "repair: most"
	losesAll  outcome = "repair: none"
	restored  outcome = "backup: all" // the repair takes the metadata from a backup
	deleted   outcome = "delete: all" // the message says to delete the file
)

// A fileKind is a row of the table in docs/guides/data-directory.md.
type fileKind struct {
	pattern                                     string
	flipped, zeroed, empty, missing, unreadable outcome
}

var fileKinds = []fileKind{
	{"store/*.log", starts, losesSome, losesAll, losesAll, losesSome},
	{"store/*.page", drops, drops, drops, losesSome, drops},
	{"store/spare-*", starts, starts, starts, starts, starts},
	{"store.home", starts, starts, starts, starts, starts},
	{"store.limit", starts, starts, starts, starts, starts},
	{"raft/raft.db", restored, restored, restored, restored, restored},
	{"raft/snapshots/*/state.bin", restored, restored, restored, restored, restored},
	{"raft/snapshots/*/meta.json", restored, restored, restored, restored, restored},
	{"raft/committed", starts, starts, starts, starts, starts},
	{"node_id", starts, starts, starts, starts, starts},
	{"seal.key", starts, starts, starts, starts, starts},
	{"format", starts, starts, starts, starts, starts},
	{"cookie", starts, starts, starts, starts, repaired},
	{"certs/cert.pem", repaired, repaired, starts, starts, repaired},
	{"certs/key.pem", repaired, repaired, starts, starts, repaired},
	{"ways", starts, starts, starts, starts, starts},
	{"created", starts, starts, starts, starts, starts},
	{"translates", starts, starts, starts, starts, starts},
	{"access-stamp", starts, starts, starts, starts, starts},
	{"restrictions.variables", starts, starts, starts, starts, starts},
	{"credentials.configured", starts, starts, starts, starts, starts},
	{"history*", starts, starts, starts, starts, starts},
	{"*lock", starts, starts, starts, starts, starts},
}

// victimText is in the middle of the data of the journal, the page files and the raft log.
var victimText = regexp.MustCompile(`queue 15\d |intruder|-----END|"Index"`)

// victims returns the offsets at which a file is damaged. bbolt leaves old copies of its pages behind, so there can be several.
func victims(content []byte) (offsets []int) {
	first := victimText.Find(content)
	if live := []byte("retained 2 "); bytes.Contains(content, live) { // the queued messages of the journal have moved to pages
		first = live
	}
	if first == nil {
		return []int{max(len(content)-1, 0) / 2}
	}
	for _, at := range regexp.MustCompile(regexp.QuoteMeta(string(first))).FindAllIndex(content, -1) {
		offsets = append(offsets, at[0]+1)
	}
	return offsets
}

func edit(change func(content []byte, at int)) func(path string) error {
	return func(path string) error {
		content, err := os.ReadFile(path)
		if err != nil || len(content) == 0 {
			return err
		}
		for _, at := range victims(content) {
			change(content, at)
		}
		return os.WriteFile(path, content, 0o600)
	}
}

var (
	flipBit    = edit(func(b []byte, at int) { b[at] ^= 4 })
	zeroSector = edit(func(b []byte, at int) { clear(b[at&^511 : min(at&^511+512, len(b))]) })
)

// installation is a stopped single node with data in every kind of file.
type installation struct {
	*broker
	hoard
	backup string
}

func newInstallation(t *testing.T) *installation {
	x := &installation{messages: 600, retained: 5, backup: filepath.Join(t.TempDir(), "backup")}
	x.broker = newBroker(command(t), filepath.Join(t.TempDir(), "data"), map[string]string{
		"cluster.listen": testkit.Address(t), "listener.ssl.external": "127.0.0.1:0", "store.queue_memory": "128KB", "history.enabled": "true",
	})
	address, err := x.start()
	testkit.Must(t, err)
	defer x.Kill()
	x.run(t, "streams add events h/queue")
	x.run(t, "sinks add web http url=http://"+testkit.Address(t))
	x.run(t, "backup "+x.backup)
	x.run(t, "restore "+x.backup) // this writes a snapshot
	x.run(t, "banned add client_id intruder")
	x.run(t, "backup --full "+x.backup)
	testkit.Must(t, x.fill(address))
	testkit.Eventually(t, "there are page files", func() bool { return x.find("store/*.page") != "" })
	testkit.Must(t, x.stop())
	return x
}

func (x *installation) run(t *testing.T, args string) string {
	t.Helper()
	return testkit.Run(t, x.Ctl(strings.Fields(args)...))
}

// find returns the file that matches a pattern. Of several, it prefers one with victimText.
func (x *installation) find(pattern string) (found string) {
	paths, _ := filepath.Glob(filepath.Join(x.Dir, pattern)) // the patterns are valid
	for _, path := range paths {
		if content, err := os.ReadFile(path); err == nil && (found == "" || (len(content) < 1<<20 && victimText.Match(content))) {
			found = path
		}
	}
	return found
}

func (x installation) clone(t *testing.T) *installation {
	original := x.Dir
	x.broker = newBroker(x.Program, filepath.Join(t.TempDir(), "data"), x.Settings)
	testkit.Must(t, os.CopyFS(x.Dir, os.DirFS(original)))
	t.Cleanup(x.Kill)
	return &x
}

var (
	adviceToRepair  = regexp.MustCompile(`"lacewing (ctl store repair [^"]*)"`)
	adviceToRestore = regexp.MustCompile(`"lacewing (ctl store repair [^"]*) FILE"`)
	adviceToDelete  = regexp.MustCompile(`delete the damaged file (\S+)`)
)

// followAdvice starts the node, and does what its messages say. It returns the last step that was needed.
func (x *installation) followAdvice(t *testing.T) (step, address string) {
	address, err := x.start()
	if !errors.Is(err, testkit.ErrExited) {
		testkit.Must(t, err)
		return "start", address
	}
	message := x.Process.Output.String()
	t.Log(message)
	if out, err := x.Ctl("store", "check").CombinedOutput(); err == nil {
		t.Errorf("the check passes:\n%s", out)
	}
	if m := adviceToDelete.FindStringSubmatch(message); m != nil {
		step = "delete"
		testkit.Must(t, os.Remove(m[1]))
	} else if m := adviceToRepair.FindStringSubmatch(message); m != nil {
		step = "repair"
		out, err := exec.Command(x.Program, strings.Fields(m[1])...).CombinedOutput()
		if m := adviceToRestore.FindSubmatch(out); m != nil && err != nil {
			step = "backup"
			out, err = exec.Command(x.Program, append(strings.Fields(string(m[1])), x.backup)...).CombinedOutput()
		}
		t.Log(string(out))
		testkit.Must(t, err)
		x.run(t, "store check")
	}
	address, err = x.start()
	testkit.Must(t, err)
	return step, address
}

// countSurvivors says how much of its data the running node has. It fails if the node is open, or hides a loss.
func (x *installation) countSurvivors(t *testing.T, address string) string {
	if c, _, err := load.Connect(address, 5, load.Hello{ID: "intruder", Clean: true}); err == nil {
		c.Close()
		t.Error("a banned client is admitted")
	}
	queued, retained, err := x.count(address)
	testkit.Must(t, err)
	recorded := strings.Count(x.run(t, "streams read h/queue --since 1h"), "h/queue")
	x.run(t, "backup "+filepath.Join(t.TempDir(), "backup")) // this decrypts all secrets
	t.Logf("%d queued, %d retained and %d recorded messages survive", queued, retained, recorded)
	if queued == x.messages && retained == x.retained && recorded == x.messages {
		return "all"
	}
	if alarms := x.run(t, "alarms --json"); !regexp.MustCompile(`store_(repaired|pages)`).MatchString(alarms) {
		t.Errorf("no alarm reports the loss: %s", alarms)
	}
	switch {
	case queued+retained+recorded == 0:
		return "none"
	case queued+recorded > x.messages:
		return "most"
	}
	return "little"
}

func (x *installation) expect(t *testing.T, want outcome) {
	step, address := x.followAdvice(t)
	if got := outcome(step + ": " + x.countSurvivors(t, address)); got != want {
		t.Errorf("got %q, want %q\n%s", got, want, &x.Process.Output)
	}
}

// TestDamagedFiles tries each kind of damage on each kind of file of a single node. TestUnreadableFiles has the last column.
func TestDamagedFiles(t *testing.T) {
	original := newInstallation(t)
	testkit.Must(t, fs.WalkDir(os.DirFS(original.Dir), ".", func(name string, e fs.DirEntry, err error) error {
		covers := func(k fileKind) bool {
			matches, _ := filepath.Match(k.pattern, name)
			return matches
		}
		if err == nil && !e.IsDir() && !slices.ContainsFunc(fileKinds, covers) {
			t.Errorf("%s has no row in fileKinds", name)
		}
		return err
	}))
	for _, k := range fileKinds {
		for _, c := range []struct {
			name   string
			damage func(path string) error
			want   outcome
		}{
			{"flipped", flipBit, k.flipped},
			{"zeroed", zeroSector, k.zeroed},
			{"empty", emptyFile, k.empty},
			{"missing", os.Remove, k.missing},
		} {
			t.Run(filepath.Base(k.pattern)+" "+c.name, func(t *testing.T) {
				if c.name != "flipped" { // each merge tries one damage on each kind of file
					testkit.SkipInMergeCheck(t)
				}
				x := original.clone(t)
				path := x.find(k.pattern)
				if path == "" && k.pattern == "store/spare-*" { // only Linux has spares
					return
				}
				testkit.Must(t, c.damage(path))
				x.expect(t, c.want)
			})
		}
	}
	t.Run("format too high", func(t *testing.T) {
		x := original.clone(t)
		testkit.WriteFile(t, x.find("format"), []byte("9\n"))
		x.expect(t, deleted)
	})
	t.Run("store missing", func(t *testing.T) {
		x := original.clone(t)
		testkit.Must(t, os.RemoveAll(filepath.Join(x.Dir, "store")))
		x.expect(t, losesAll)
	})
	t.Run("pages are set aside", func(t *testing.T) { original.clone(t).losePagesWithJournal(t) })
	t.Run("lost subscription", func(t *testing.T) { original.clone(t).loseSubscription(t) })
	t.Run("gap in a stream", func(t *testing.T) { original.clone(t).losePages(t) })
	t.Run("no backup", func(t *testing.T) { original.clone(t).loseMetadata(t) })
	t.Run("several files", original.damageSeveralFiles)
	t.Run("while running", original.damageWhileRunning)
	t.Run("volatile store", func(t *testing.T) { original.clone(t).loseVolatileStore(t) })
	t.Run("lost key", original.loseKey)
	t.Run("lost name", func(t *testing.T) { original.clone(t).loseQueueName(t) })
	t.Run("truncated journal", func(t *testing.T) { original.clone(t).truncateJournal(t) })
}

func mustMatch(t *testing.T, text, expr string) {
	t.Helper()
	if !regexp.MustCompile(expr).MatchString(text) {
		t.Errorf("got no match for %s in:\n%s", expr, text)
	}
}

func (x *installation) losePagesWithJournal(t *testing.T) {
	page := filepath.Base(x.find("store/*.page"))
	testkit.Must(t, errors.Join(os.Remove(x.find("store/*.log")), os.Remove(x.find("store.home")))) // 0.7.0 has no such file
	x.expect(t, losesAll)
	if x.find("store.damaged-*/"+page) == "" {
		t.Error("the page file is gone")
	}
}

func (x *installation) loseVolatileStore(t *testing.T) {
	x.Args = append(slices.Clone(x.Args), "--set", "store.volatile=true")
	testkit.Must(t, os.RemoveAll(filepath.Join(x.Dir, "store")))
	if step, _ := x.followAdvice(t); step != "start" {
		t.Errorf("the node needs the step %q, want it to start", step)
	}
}

func (x *installation) loseSubscription(t *testing.T) {
	path := x.find("store/*.log")
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.WriteFile(t, path, bytes.ReplaceAll(content, []byte("h/#"), []byte("k/#")))
	mustMatch(t, x.run(t, "store repair"), fmt.Sprintf("affected: client %q", hoarder))
	_, err = x.start()
	testkit.Must(t, errors.Join(err, x.stop()))
	address, err := x.start() // the alarm outlasts a restart
	testkit.Must(t, err)
	mustMatch(t, x.run(t, "alarms --json"), hoarder+".*sessions delete")
	x.run(t, "sessions delete "+hoarder)
	c, present, err := load.Connect(address, 5, load.Hello{ID: hoarder})
	testkit.Must(t, err)
	defer c.Close()
	if present {
		t.Error("the device is told that it need not subscribe")
	}
}

func (x *installation) losePages(t *testing.T) {
	testkit.Must(t, os.Remove(x.find("store/*.page")))
	mustMatch(t, x.run(t, "store repair"), `affected: stream events \(\d+ messages\)`)
	_, err := x.start()
	testkit.Must(t, err)
	mustMatch(t, x.run(t, "streams show events --json"), `"gaps": *1\b`)
	mustMatch(t, x.run(t, "streams read h/queue --since 1h"), "missing")
}

func (x *installation) loseMetadata(t *testing.T) {
	testkit.Must(t, os.RemoveAll(filepath.Join(x.Dir, "raft")))
	mustMatch(t, x.run(t, "store repair --accept-metadata-loss"), "default password")
	address, err := x.start()
	testkit.Must(t, err)
	if _, _, err := load.Connect(address, 5, load.Hello{ID: "intruder", Clean: true}); !load.IsUnavailable(err) {
		t.Errorf("a client gets %v, want 0x88", err)
	}
	if _, err := x.rows("nodes"); err == nil {
		t.Error("the API is open")
	}
	x.run(t, "banned add client_id intruder")
	x.run(t, "restore --metadata-only "+x.backup)
	x.run(t, "restore --accept")
	if got := x.countSurvivors(t, address); got != "all" {
		t.Errorf("got %s of the messages, want all", got)
	}
}
