package backup

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// A backup file is an archive of package store. It starts with the manifest and the metadata, which are notes with these
// names. The retained messages and one part for each node follow. A part ends with warnings if the node could not read everything.
const (
	noteManifest = "manifest"
	noteMetadata = "metadata"
	noteWarning  = "warning"
)

// maxWarnings limits the warnings that are read from a file.
const maxWarnings = 10_000

// Magic starts every full backup.
const Magic = store.ArchiveMagic

// Manifest describes a backup.
type Manifest struct {
	Created  time.Time `json:"created"`
	Release  string    `json:"release"`
	Nodes    []string  `json:"nodes"`              // the nodes that it includes
	Missing  []string  `json:"missing,omitempty"`  // the nodes that it lacks
	Warnings []string  `json:"warnings,omitempty"` // why it is partial
}

// Summary describes a backup and what it contains, or what a restore has made of it.
type Summary struct {
	Manifest
	engine.BackupCounts
}

// noteWriter writes data as notes.
type noteWriter struct {
	w    *store.ArchiveWriter
	name string
}

func (n noteWriter) Write(p []byte) (int, error) {
	if err := n.w.Write(&engine.BackupItem{Kind: engine.BackupNote, Name: n.name, Data: p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Verify reads a backup to its end and describes it. It copies the metadata to the given writer, in the format of a
// metadata backup. If the file is invalid, the error wraps [store.ErrArchive].
func Verify(r io.Reader, metadata io.Writer) (Summary, error) {
	return scan(store.NewArchiveReader(r), metadata, func(string, *engine.BackupItem) {})
}

// scan is Verify, and also calls found for each session and each of its deliveries.
func scan(a *store.ArchiveReader, metadata io.Writer, found func(clientID string, x *engine.BackupItem)) (sum Summary, err error) {
	x, err := a.Next()
	if err != nil && err != io.EOF {
		return sum, err
	}
	if x.Kind != engine.BackupNote || x.Name != noteManifest || json.Unmarshal(x.Data, &sum.Manifest) != nil {
		return sum, fmt.Errorf("%w: the file has no manifest", store.ErrArchive)
	}
	metadataBytes, deliveries := 0, &sum.Queued
	sessions, current := map[string]bool{}, "" // the client IDs of this part and of this queue
	for x, err = a.Next(); err == nil; x, err = a.Next() {
		switch x.Kind {
		case engine.BackupNote:
			if x.Name == noteWarning && len(sum.Warnings) < maxWarnings {
				sum.Warnings = append(sum.Warnings, string(x.Data))
			}
			if x.Name != noteMetadata {
				continue
			}
			if metadataBytes += len(x.Data); metadataBytes > maxMetadata {
				return sum, fmt.Errorf("%w: the metadata is larger than %d bytes", store.ErrArchive, maxMetadata)
			}
			if _, err := metadata.Write(x.Data); err != nil {
				return sum, err
			}
		case engine.BackupSession:
			sum.Sessions++
			current = x.Session.ClientID
			deliveries, sessions[current] = &sum.Queued, true
			found(current, &x)
		case engine.BackupPart:
			clear(sessions)
		case engine.BackupResume:
			if deliveries, current = &sum.Queued, x.Name; !sessions[x.Name] {
				return sum, fmt.Errorf("%w: the file continues the session %.80q, which it does not have", store.ErrArchive, x.Name)
			}
		case engine.BackupOutbox:
			deliveries, current = &sum.Outbound, ""
		case engine.BackupDelivery:
			if !x.Delivery.Recorded {
				*deliveries++
			}
			if current != "" {
				found(current, &x)
			}
		case engine.BackupShared:
			sum.Queued++
		case engine.BackupRetained:
			sum.Retained++
		case engine.BackupDelayed:
			sum.Delayed++
		}
	}
	switch {
	case err != io.EOF:
		return sum, err
	case metadataBytes == 0:
		return sum, fmt.Errorf("%w: the file has no metadata", store.ErrArchive)
	}
	return sum, nil
}
