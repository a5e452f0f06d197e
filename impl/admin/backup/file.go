package backup

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/gen/node"
)

// A backup file is an archive of package store. It starts with the manifest, the metadata and the files of each node, which are notes
// with these names. The retained messages and one part for each node follow. A part ends with warnings if the node could not read everything.
const (
	noteManifest = "manifest"
	noteMetadata = "metadata"
	noteFiles    = "files"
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
	Notes []string `json:"notes,omitempty"` // what a backup or restore has left for the operator to do

	files []nodeFiles // empty in a backup of release 0.6.0 or earlier
}

// Describe returns the summary in the form of the node API.
func (s Summary) Describe() node.RestoredBackup {
	return node.RestoredBackup{
		Created: s.Created, Sessions: s.Sessions, Queued: s.Queued, Retained: s.Retained, Delayed: s.Delayed,
		Streams: s.Streams, Recorded: s.Recorded,
		Outbound: s.Outbound, Expired: s.Expired, Dropped: s.Dropped, Warnings: append([]string{}, s.Warnings...),
		Notes: s.Notes, IncludedFiles: s.listPaths(true), OtherFiles: s.listPaths(false),
	}
}

// addFiles reads the note with the files of one node.
func (s *Summary) addFiles(note []byte) error {
	var n nodeFiles
	if err := json.Unmarshal(note, &n); err != nil {
		return fmt.Errorf("%w: the list of files is invalid: %w", store.ErrArchive, err)
	}
	for _, f := range n.Files {
		if !f.hasValidName() {
			return fmt.Errorf("%w: it includes a file with the invalid name %.80q", store.ErrArchive, f.Name)
		}
	}
	s.files = append(s.files, n)
	s.Notes = append(s.Notes, n.Notes...)
	return nil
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

// encode writes v as one note in JSON.
func (n noteWriter) encode(v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = n.Write(text)
	}
	return err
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
	sessions := map[string]*int64{} // the counter for the deliveries of each client ID in this part
	current := ""                   // the client ID of this queue
	for x, err = a.Next(); err == nil; x, err = a.Next() {
		switch x.Kind {
		case engine.BackupNote:
			if x.Name == noteWarning && len(sum.Warnings) < maxWarnings {
				sum.Warnings = append(sum.Warnings, string(x.Data))
			}
			if x.Name != noteMetadata && x.Name != noteFiles {
				continue
			}
			if metadataBytes += len(x.Data); metadataBytes > maxMetadata {
				return sum, fmt.Errorf("%w: the metadata is larger than %d bytes", store.ErrArchive, maxMetadata)
			}
			if x.Name == noteFiles {
				err = sum.addFiles(x.Data)
			} else {
				_, err = metadata.Write(x.Data)
			}
			if err != nil {
				return sum, err
			}
		case engine.BackupSession:
			if x.IsStream() {
				sum.Streams++
				deliveries = &sum.Recorded
			} else if deliveries = &sum.Queued; !x.IsWill() {
				sum.Sessions++
			}
			current = x.Session.ClientID
			sessions[current] = deliveries
			found(current, &x)
		case engine.BackupPart:
			clear(sessions)
		case engine.BackupResume:
			current = x.Name
			if deliveries = sessions[current]; deliveries == nil {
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
