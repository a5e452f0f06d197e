package store

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func archiveItems() []engine.BackupItem {
	m := &engine.Message{
		Topic: "a/b", Payload: []byte("payload"), QoS: 2, Retain: true, From: "pump1", Username: "ann", HasUsername: true,
		HasExpiry: true, Expiry: 60, At: time.Unix(0, 1e18), Properties: []byte{1, 1},
	}
	return []engine.BackupItem{
		{Kind: engine.BackupNote, Name: "note", Data: []byte("data")},
		{Kind: engine.BackupRetained, Message: m, Stamp: engine.Stamp{Time: 1, Node: 2}},
		{Kind: engine.BackupPart, Name: "n1"},
		{Kind: engine.BackupSession, Session: &engine.StoredSession{
			ClientID: "c", Zone: "external", Expiry: 60, ExpireAt: 5, Seq: 9, Will: &engine.StoredWill{Message: *m, Delay: 3}, WillAt: 2,
			Subscriptions: []engine.StoredSubscription{
				{Filter: "a/#", Share: "g", QoS: 1, ID: 7},
				{Filter: "b/+", Owed: true, Given: "b/1"},
				{Filter: "c/#", Parts: engine.NewParts([]string{"c/1", "c/2/#"})},
			},
		}},
		{Kind: engine.BackupDelivery, Sent: true, Delivery: engine.StoredDelivery{Seq: 7, QoS: 2, Recorded: true}},
		{Kind: engine.BackupMessage, Message: m},
		{Kind: engine.BackupDelivery, Delivery: engine.StoredDelivery{Seq: 8, QoS: 1, Message: 1, IDs: []uint32{7}, Share: "$share/g/a/#"}},
		{Kind: engine.BackupOutbox, Name: "hook"},
		{Kind: engine.BackupDelivery, Message: m, Delivery: engine.StoredDelivery{Retain: true}},
		{Kind: engine.BackupRoundEnd},
		{Kind: engine.BackupResume, Name: "c"},
		{Kind: engine.BackupShared, Name: "$share/g/a/#", Message: m},
		{Kind: engine.BackupDelayed, Message: m, Due: 2e18},
	}
}

func writeArchive(t testing.TB, items []engine.BackupItem) []byte {
	var b bytes.Buffer
	w := NewArchiveWriter(&b)
	for i := range items {
		if err := w.Write(&items[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestArchiveOfVersion1HasNoRounds(t *testing.T) {
	data := writeArchive(t, archiveItems())
	data[len(ArchiveMagic)] = 1
	if _, err := readArchive(data); !errors.Is(err, ErrArchive) {
		t.Errorf("got %v, want %v", err, ErrArchive)
	}
}

func readArchive(data []byte) (items []engine.BackupItem, err error) {
	for r := NewArchiveReader(bytes.NewReader(data)); ; {
		x, err := r.Next()
		if err == io.EOF {
			return items, nil
		} else if err != nil {
			return nil, err
		}
		items = append(items, x)
	}
}

func TestArchiveRoundTrip(t *testing.T) {
	want := slices.Repeat(archiveItems(), 2000) // several frames
	if got, err := readArchive(writeArchive(t, want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %d items (%v) that differ from the %d that were written", len(got), err, len(want))
	}
}

func TestArchiveDetectsDamage(t *testing.T) {
	good := writeArchive(t, archiveItems())
	reject := func(what string, at int, data []byte) {
		t.Helper()
		if _, err := readArchive(data); !errors.Is(err, ErrArchive) {
			t.Fatalf("%s at byte %d: got %v, want ErrArchive", what, at, err)
		}
	}
	for i := range good {
		reject("truncation", i, good[:i])
		for bit := range 8 {
			bad := slices.Clone(good)
			bad[i] ^= 1 << bit
			reject("flipped bit", i, bad)
		}
	}
	reject("extra data", len(good), append(slices.Clone(good), 0))

	note := engine.BackupItem{Kind: engine.BackupNote, Data: make([]byte, frameTarget)}
	two := writeArchive(t, []engine.BackupItem{note, note})
	start := len(ArchiveMagic) + 1
	size := (len(two) - start - frameHeader) / 2
	reject("missing frame", start+size, slices.Delete(two, start+size, start+2*size))
}

func TestArchiveRejectsInvalidItems(t *testing.T) {
	part, outbox := engine.BackupItem{Kind: engine.BackupPart}, engine.BackupItem{Kind: engine.BackupOutbox}
	message := engine.BackupItem{Kind: engine.BackupMessage, Message: &engine.Message{Topic: "t"}}
	reference := engine.BackupItem{Kind: engine.BackupDelivery, Delivery: engine.StoredDelivery{Message: 1}}
	for name, items := range map[string][]engine.BackupItem{
		"no part":                 {outbox},
		"no queue":                {part, message, reference},
		"message of another part": {part, message, part, outbox, reference},
		"wildcard topic":          {{Kind: engine.BackupRetained, Message: &engine.Message{Topic: "#"}}},
		"reserved client ID":      {part, {Kind: engine.BackupSession, Session: &engine.StoredSession{ClientID: engine.LinkPrefix + "n", Expiry: 1}}},
		"unknown kind":            {part, {Kind: 200, Message: message.Message}},
	} {
		if _, err := readArchive(writeArchive(t, items)); !errors.Is(err, ErrArchive) || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%s: got %v, want a malformed block", name, err)
		}
	}
}

// FuzzArchive reads its input as an archive, and as the content of a frame with valid checksums.
func FuzzArchive(f *testing.F) {
	good := writeArchive(f, archiveItems())
	f.Add(good)
	f.Add(good[len(ArchiveMagic)+1+frameHeader : len(good)-frameHeader])
	f.Fuzz(func(t *testing.T, data []byte) {
		var framed bytes.Buffer
		w := NewArchiveWriter(&framed)
		w.frame = append(w.frame, data...)
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		for _, input := range [][]byte{data, framed.Bytes()} {
			items, err := readArchive(input)
			if err != nil {
				if !errors.Is(err, ErrArchive) {
					t.Fatalf("got %v, want ErrArchive", err)
				}
			} else if again, err := readArchive(writeArchive(t, items)); err != nil || !reflect.DeepEqual(again, items) {
				t.Fatalf("the items change when they are written again (%v)", err)
			}
		}
	})
}
