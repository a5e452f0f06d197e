package features

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

var update = flag.Bool("update", false, "write testdata/format2.backup")

// runCtl runs lacewing ctl against the node with the given data directory.
func runCtl(dir string, args ...string) (string, error) {
	var out bytes.Buffer
	err := execute(context.Background(), dir, "", &out, &out, args...)
	return out.String(), err
}

// succeed runs a command that must succeed and print want.
func succeed(t *testing.T, dir, want string, args ...string) {
	t.Helper()
	if out, err := runCtl(dir, args...); err != nil || !strings.Contains(out, want) {
		t.Fatalf("ctl %s: got %q (%v), want %q", strings.Join(args, " "), out, err, want)
	}
}

// fail runs a command that must fail with want.
func fail(t *testing.T, dir, want string, args ...string) {
	t.Helper()
	if out, err := runCtl(dir, args...); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("ctl %s: got %q (%v), want the error %q", strings.Join(args, " "), out, err, want)
	}
}

func resumable(id string) packet.Connect {
	return packet.Connect{ClientID: id, SessionExpiry: 3600, ReceiveMaximum: packet.DefaultReceiveMaximum}
}

func subscribeOffline(t *testing.T, address, id, filter string) {
	t.Helper()
	c := nodetest.Dial(t, address, resumable(id))
	testkit.Must(t, c.Subscribe(filter, 2))
	c.Leave()
}

func getManagement(t *testing.T, b *nodetest.Broker, path string) string {
	t.Helper()
	resp, err := http.Get("http://" + b.Addr("http management") + path)
	testkit.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return string(body)
}

// contents is what fill puts into a node, as ctl describes it.
const contents = "1 session, and 2 queued, 1 retained, 1 delayed and 1 outbound messages"

func fill(t *testing.T, b *nodetest.Broker) {
	succeed(t, dirOf(b), "", "banned", "add", "client_id", "intruder")
	subscribeOffline(t, b.Address(), "meter", "commands/#")
	p := nodetest.Connect(t, b.Address(), "publisher")
	p.Say("commands/meter", 2, "one", "two")
	p.Retain("state", "on")
	testkit.Must(t, b.Engine().Delay(&engine.Message{QoS: 1}, "later", time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)))
	testkit.Must(t, b.Engine().Outbox("queue").Put(&engine.Message{Topic: "out", QoS: 1}, nil))
}

func checkFilled(t *testing.T, b *nodetest.Broker) {
	t.Helper()
	c := nodetest.Dial(t, b.Address(), resumable("meter"))
	c.Want("commands/meter", 2, "one", "two")
	if m := b.Engine().RetainedOf("state"); m == nil || string(m.Payload) != "on" {
		t.Errorf("got the retained message %v, want on", m)
	}
	if n := b.Engine().Outbox("queue").Info().Len; n != 1 {
		t.Errorf("got %d messages in the outbox, want 1", n)
	}
	if _, err := testclient.Dial(b.Address(), resumable("intruder")); !errors.Is(err, packet.Banned) {
		t.Errorf("banned client: got %v, want %v", err, packet.Banned)
	}
}

func TestSingleNode(t *testing.T) {
	from, to, file := nodetest.Start(t), nodetest.Start(t), filepath.Join(t.TempDir(), "backup")
	fill(t, from)
	succeed(t, dirOf(from), contents, "backup", "--full", file)
	if metrics := getManagement(t, from, "/metrics"); !strings.Contains(metrics, `lacewing_backups_total{result="complete"} 1`) ||
		strings.Contains(metrics, "lacewing_backup_last_success_timestamp_seconds 0") {
		t.Error("the metrics do not show the backup")
	}
	succeed(t, t.TempDir(), contents, "restore", "--check", file)
	good, err := os.ReadFile(file)
	testkit.Must(t, err)

	bystander := nodetest.Connect(t, to.Address(), "bystander")
	flipped := slices.Clone(good)
	flipped[len(flipped)-20] ^= 1
	for want, data := range map[string][]byte{"truncated": good[:len(good)-1], "damaged": flipped} {
		bad := testkit.WriteFile(t, file+".bad", data)
		fail(t, dirOf(to), want, "restore", bad)
		fail(t, dirOf(to), want, "restore", "--metadata-only", bad)
		fail(t, dirOf(to), want, "restore", "--check", bad)
	}
	bystander.Retain("own", "value")
	subscribeOffline(t, to.Address(), "intruder", "#")
	succeed(t, dirOf(to), "", "streams", "add", "log", "log/#")
	bystander.Say("log/own", 1, "recorded")
	fail(t, dirOf(to), "(persistent sessions: 1, retained messages: 1, delayed: 0, outbound: 0, streams with messages: 1)", "restore", file)
	bystander.Say("still/connected", 1, "yes")

	for range 2 { // nothing is there twice afterwards
		succeed(t, dirOf(to), contents, "restore", "--replace", file)
	}
	<-bystander.Over()
	to.Restart()
	if got, want := to.Engine().Contents(), (engine.BackupCounts{Sessions: 1, Retained: 1, Delayed: 1, Outbound: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	checkFilled(t, to)
}

func TestDeadLetters(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
	defer service.Close()
	settings := []string{"web.hook.api.url=" + service.URL, `web.hook.rule.message.publish.1={"action": "on_message_publish", "topic": "alarms/#"}`}
	from, to, file := nodetest.Start(t, settings...), nodetest.Start(t, settings...), filepath.Join(t.TempDir(), "backup")
	succeed(t, dirOf(from), "", "plugins", "load", "web_hook")
	nodetest.Connect(t, from.Address(), "publisher").Say("alarms/fire", 1, "smoke")
	testkit.Eventually(t, "the event is a dead letter", func() bool {
		out, _ := runCtl(dirOf(from), "webhook", "dead-letters", "list")
		return strings.Contains(out, "400") && from.Engine().Contents().Outbound == 1
	})
	succeed(t, dirOf(from), "1 outbound", "backup", "--full", file)
	succeed(t, dirOf(to), "1 outbound", "restore", file)
	succeed(t, dirOf(to), "400", "webhook", "dead-letters", "list")
}

func TestMetadataOnly(t *testing.T) {
	b := nodetest.Start(t)
	succeed(t, dirOf(b), "restored the metadata from", "restore", "--metadata-only", "testdata/format1.backup")
	succeed(t, dirOf(b), "intruder", "banned", "list")
	if got := b.Engine().Contents(); got != (engine.BackupCounts{}) {
		t.Errorf("got %+v, want no sessions or messages", got)
	}
}

func TestFormat1(t *testing.T) {
	b := nodetest.Start(t)
	succeed(t, dirOf(b), contents, "restore", "testdata/format1.backup")
	checkFilled(t, b)
}

func TestOneBackupAtATime(t *testing.T) {
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "backup")
	r, w := io.Pipe()
	defer w.Close()
	go func() {
		if resp, err := b.API.Control.RestoreFullWithBody(t.Context(), nil, "application/octet-stream", r); err == nil {
			resp.Body.Close()
		}
	}()
	// The restore waits for the rest of the file.
	_, err := w.Write(append([]byte(backup.Magic), 1))
	testkit.Must(t, err)
	testkit.Eventually(t, "the restore has begun", func() bool {
		return strings.Contains(getManagement(t, b, "/metrics"), "\nlacewing_backup_in_progress 1")
	})
	fail(t, dirOf(b), "another backup or restore is in progress", "backup", "--full", file)
	w.CloseWithError(io.ErrUnexpectedEOF)
	testkit.Retry(t, func() error { _, err := runCtl(dirOf(b), "backup", "--full", file); return err })
}

// failRestore makes a restore fail after it has begun: the nodes have room for it, but their memory fills up meanwhile.
func failRestore(t *testing.T, through anyNode, engines ...*engine.Engine) {
	t.Helper()
	for _, e := range engines {
		e.SetMemoryPressure(engine.MemoryHigh)
		defer e.SetMemoryPressure(engine.MemoryNormal)
	}
	failOn(t, through, "the restore is incomplete", "restore", "testdata/format1.backup")
}

func TestIncompleteRestoreRejectsClients(t *testing.T) {
	to := nodetest.Start(t)
	failRestore(t, to, to.Engine())
	if _, err := testclient.Dial(to.Address(), resumable("meter")); !errors.Is(err, packet.ServerUnavailable) {
		t.Errorf("got %v, want %v", err, packet.ServerUnavailable)
	}
	if ready := getManagement(t, to, "/readyz"); !strings.Contains(ready, "restored") {
		t.Errorf("/readyz: got %q, want the restore as the reason", ready)
	}
	succeed(t, dirOf(to), "restore_incomplete", "alarms")
	succeed(t, dirOf(to), contents, "restore", "--replace", "testdata/format1.backup")
	checkFilled(t, to)
}

func TestStatusShowsTheProgressOfABackup(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	fill(t, b)
	for i := range 20 { // more than the buffers between the node and ctl take
		testkit.Must(t, b.Engine().Retain(&engine.Message{Topic: fmt.Sprint("large/", i), Payload: make([]byte, 512<<10)}))
	}
	file, output := io.Pipe()
	defer file.Close()
	go func() {
		output.CloseWithError(execute(t.Context(), dirOf(b), "", output, io.Discard, "backup", "--full", "-"))
	}()
	_, err := io.CopyN(io.Discard, file, 2<<20)
	testkit.Must(t, err)
	want := regexp.MustCompile(`A full backup is in progress: [1-9] MB written, with [1-9]\d? of 21 retained messages and 0 of 1 sessions\n`)
	if out, err := runCtl(dirOf(b), "status"); !want.MatchString(out) {
		t.Errorf("during the backup: got %q (%v), want %s", out, err, want)
	}
	_, err = io.Copy(io.Discard, file)
	testkit.Must(t, err)
	if out, err := runCtl(dirOf(b), "status"); err != nil || strings.Contains(out, "full backup") {
		t.Errorf("after the backup: got %q (%v), want no backup", out, err)
	}
}

// Plugins are loaded per node, so each node of a larger cluster needs the states of a node in the backup.
func TestEveryNodeRejectsWhatTheBackupRejected(t *testing.T) {
	t.Parallel()
	from, file := nodetest.Start(t), filepath.Join(t.TempDir(), "backup")
	fill(t, from)
	succeed(t, dirOf(from), "", "plugins", "load", "auth_username")
	succeed(t, dirOf(from), "", "users", "add", "ann", "the password of ann")
	succeed(t, dirOf(from), contents, "backup", "--full", file)
	cl := clustertest.Processes.StartValidated(t, nil, nil)
	follower := cl.Others(cl.Nodes[0].AwaitLeader())[0]
	succeedOn(t, follower, contents, "restore", file)
	for i, b := range cl.Nodes {
		c := resumable(fmt.Sprint("client", i))
		c.Username, c.HasUsername, c.Password, c.HasPassword = "ann", true, []byte("wrong"), true
		if _, err := b.Open(c.ClientID, withHello(c)); !errors.Is(err, packet.BadUserNameOrPassword) {
			t.Errorf("%s: got %v, want %v", b.Name, err, packet.BadUserNameOrPassword)
		}
		c.Password = []byte("the password of ann")
		ann := nodetest.Dial(t, b.MQTT, c)
		testkit.Must(t, ann.Subscribe("state", 1))
		ann.Want("state", 1, "on")
	}
}
