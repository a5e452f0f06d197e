package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The hint of this release, that of 0.7.0, and one that 0.7.0 has overwritten after a rollback all tell the same.
func TestCommitHintShowsLostEntriesAndID(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: "first"}))
	earlier, err := os.ReadFile(filepath.Join(s.dir.path, logName))
	testkit.Must(t, err)
	for _, who := range []string{"second", "third"} {
		testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: who}))
	}
	last := s.fsm.index()
	testkit.Must(t, s.Close())
	bare := binary.BigEndian.AppendUint64(nil, last)
	current, err := os.ReadFile(s.commitHintFile())
	if err != nil || !bytes.HasPrefix(current, bare) {
		t.Fatalf("the hint is %x (%v), but 0.7.0 expects it to start with %x", current, err, bare)
	}
	for name, hint := range map[string][]byte{"current": current, "bare": bare, "rolled back": append(bytes.Clone(bare), encodeHint(last-1, s.NodeID())[8:]...)} {
		copyWith := func(file string, content []byte) Options {
			dir := t.TempDir()
			testkit.Must(t, os.CopyFS(dir, os.DirFS(s.dir.path)))
			testkit.WriteFile(t, filepath.Join(dir, "raft", commitHintName), hint)
			testkit.WriteFile(t, filepath.Join(dir, file), content)
			return Options{Dir: dir}
		}
		wantCannotStart(t, name+" hint with an earlier log", copyWith(logName, earlier))
		for _, id := range []string{s.NodeID(), "", uuid.NewV4().String()} {
			again := open(t, copyWith(nodeIDFile, []byte(id)))
			if isReported := again.LastDamage() != nil; again.NodeID() != s.NodeID() || isReported == (id == s.NodeID()) {
				t.Errorf("%s hint with the ID %q: got the ID %q, and a report: %t", name, id, again.NodeID(), isReported)
			}
		}
	}
}

func TestForeignDirectoryIsNoDamage(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: "first"}))
	testkit.Must(t, s.Close())
	for _, name := range []string{"@eaDir", ".snapshot", "lost+found", "2026-12-24 copy"} {
		testkit.Must(t, os.MkdirAll(filepath.Join(s.raftDir(), "snapshots", name), 0o700))
	}
	if r, err := Check(s.dir.path); err != nil || len(r.Damage) > 0 {
		t.Errorf("got %+v, %v, want no damage", r, err)
	}
	open(t, Options{Dir: s.dir.path})
}

func TestBackupNeedsItsKey(t *testing.T) {
	s := open(t, Options{})
	_, err := s.CreateApplication(t.Context(), Application{ID: "app", Name: "app"}, "secret")
	testkit.Must(t, errors.Join(err, s.Close()))
	testkit.WriteFile(t, filepath.Join(s.dir.path, sealKeyFile), newSealKey())
	if r, err := Check(s.dir.path); err != nil || len(r.LostSecrets) != 1 {
		t.Errorf("Check: got %+v, %v, want one lost secret", r, err)
	}
	s = open(t, Options{Dir: s.dir.path})
	var unchecked bytes.Buffer // as an earlier release would write it
	testkit.Must(t, s.backup(&unchecked, *s.fsm.view()))
	_, verifyErr := VerifyBackup(&unchecked)
	for _, err := range []error{s.Backup(io.Discard), verifyErr} {
		if err == nil || !strings.Contains(err.Error(), `API key "app"`) {
			t.Errorf("got %v, want an error that names the API key", err)
		}
	}
}

// Without a copy in the log, only a repair replaces a missing key, and it names what that costs.
func TestRepairWithoutSealKey(t *testing.T) {
	s := open(t, Options{})
	_, err := s.CreateApplication(t.Context(), Application{ID: "app", Name: "app"}, "secret")
	testkit.Must(t, errors.Join(err, s.Close()))
	testkit.WriteFile(t, filepath.Join(s.dir.path, sealKeyFile), nil)
	if r, err := Repair(s.dir.path, RepairOptions{}); err != nil || len(r.LostSecrets) != 1 {
		t.Fatalf("got %+v, %v, want one lost secret", r, err)
	}
	v := open(t, Options{Dir: s.dir.path}).View()
	app, found := v.Application("app")
	if _, err := v.Secret(app); !found || err == nil {
		t.Errorf("found %t, error %v; want the API key without a usable secret", found, err)
	}
}

func FuzzCommitHint(f *testing.F) {
	f.Add(encodeHint(7, "node"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h := decodeHint(b); h.checked > 0 && !bytes.Equal(encodeHint(h.checked, h.node)[8:], b[8:]) {
			t.Errorf("%x decodes to %+v", b, h)
		}
	})
}
