package backup

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestVerify(t *testing.T) {
	archive := func(notes ...string) []byte {
		var file bytes.Buffer
		w := store.NewArchiveWriter(&file)
		for _, name := range notes {
			_, err := noteWriter{w, name}.Write([]byte(`{"release":"1.0"}`))
			testkit.Must(t, err)
		}
		testkit.Must(t, w.Close())
		return file.Bytes()
	}
	whole := archive(noteManifest, "of a newer release", noteMetadata)
	var metadata bytes.Buffer
	if sum, err := Verify(bytes.NewReader(whole), &metadata); err != nil || sum.Release != "1.0" || metadata.String() != `{"release":"1.0"}` {
		t.Errorf("got %+v, %v and the metadata %q", sum, err, &metadata)
	}
	invalid := [][]byte{archive(noteMetadata), archive(noteManifest)}
	for n := range whole {
		invalid = append(invalid, whole[:n])
	}
	for _, file := range invalid {
		if _, err := Verify(bytes.NewReader(file), io.Discard); !errors.Is(err, store.ErrArchive) {
			t.Errorf("%q: got %v, want ErrArchive", file, err)
		}
	}
}

func TestFailedDownloadNamesTheClient(t *testing.T) {
	r, w := io.Pipe()
	testkit.Must(t, r.Close())
	err := store.NewArchiveWriter(clientWriter{w, &progress{}}).Close()
	if !errors.Is(err, io.ErrClosedPipe) || !strings.Contains(err.Error(), "the client stopped reading") {
		t.Errorf("got %v", err)
	}
}

func TestRestoreOfRetainedMessagesLacksMemory(t *testing.T) {
	var estimate engine.RestoreEstimate
	for range 100 {
		estimate.Add(&engine.BackupItem{Kind: engine.BackupRetained, Message: &engine.Message{Topic: "t", Payload: make([]byte, 1<<20)}})
	}
	if got := shortages("n1", estimate.Total(), 0, room{Store: 101 << 20, Disk: 1, Memory: 101 << 20}); got != nil {
		t.Errorf("with enough room: got %q", got)
	}
	got := shortages("n1", estimate.Total(), 200<<20, room{Disk: 250 << 20, Memory: 60 << 20})
	if len(got) != 2 || !strings.Contains(got[0], "51 MB is missing") || !strings.Contains(got[1], "101 MB of memory and has room for 60 MB, so 41 MB is missing") {
		t.Errorf("got %q", got)
	}
}

func TestRestoreLeavesRoomForGarbage(t *testing.T) {
	for _, queueMemory := range []int64{0, 1 << 20} {
		estimate := engine.RestoreEstimate{QueueMemory: queueMemory, SegmentSize: 2 << 20}
		for range 100 {
			estimate.Add(&engine.BackupItem{Kind: engine.BackupDelivery, Message: &engine.Message{Topic: "t", Payload: make([]byte, 100<<10)}})
		}
		for megabytes, fits := range map[int64]bool{12: false, 14: true} {
			if got := shortages("n1", estimate.Total(), 0, room{Store: megabytes << 20}); (got == nil) != fits {
				t.Errorf("queue memory %d, store of %d MB: got %q", queueMemory, megabytes, got)
			}
		}
	}
}

func TestFileNamesAreChecked(t *testing.T) {
	for name, valid := range map[string]bool{
		"etc/acl.conf": true, "scripts/lib/a.lua": true, "": false, "scripts/": false, "scripts/../node-id": false, "/etc/acl.conf": false, "certs/key.pem": false,
	} {
		if err := new(Summary).addFiles([]byte(`{"files": [{"included": true, "name": "` + name + `"}]}`)); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid = %t", name, err, valid)
		}
	}
}
