// Package datadir describes the data directory of a node: the names of the node's own files, what they say about the directory's past, and
// the errors of a directory that cannot be used. The metadata, the store, the cluster and the management services name their files themselves.
package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// The node's own entries of the data directory. Each comment begins with the writer. Every later release has to read them, so neither a
// name nor a content may change.
const (
	// This package: the version of the release that has created the directory.
	CreatedFile = "created"
	// This package: it exists once the metadata has been opened. Only upgrade steps read its content.
	OpenedFile = "ways"
	// Package upgrade: the settings that keep the behavior of an earlier release.
	UpgradeFile = "upgrade.json"
	// Package enforce: a checksum of the access rules in effect, and when they last changed. With it, a node knows which of its persisted
	// sessions are older than the rules, even if the rules changed while it was down.
	AccessStampFile = "access-stamp"
	// Package enforce: the path of the last ACL file that had rules, or "*" if the file of a new member must have rules.
	ACLPathFile = "acl.path"
	// Package storelimit: the last limit of the store, so that a restart neither lowers nor raises it.
	StoreLimitFile = "store.limit"
	// Package store: the persisted sessions and messages.
	StoreDir = "store"
	// Package certs: the self-signed certificates.
	CertsDir = "certs"
	// Package configured: the credentials of the configuration. No release before 0.12.0 has it, and a start writes it only after it has
	// raised the format.
	CredentialsFile = "credentials.configured"
	// The management services: the logouts and the audit entries that the cluster has not stored yet.
	LogoutsFile, AuditFile = "logouts.pending", "audit.pending"

	// The node's configuration: what the file and the environment variables restrict. A layer that restricts nothing has no file.
	RestrictionsFile, VariableRestrictionsFile = "restrictions", "restrictions.variables"
	// The node's configuration: the cookie, while that is not what the configured text means, but the text file://PATH itself, or the word
	// before a #. The metadata shows that only until the leader has a new cookie, but the other nodes need the old one until the change is complete.
	LiteralCookieFile = "cookie.literal"
	// The node's start: how far it is with loading a large store.
	LoadingFile = "loading"
	// The node's clock: the result of Cluster.ClockLag for the times in the store, unless that is 0. If the lag is smaller at the next start,
	// a clock was corrected meanwhile, which would otherwise look like downtime.
	ClockLagFile = "clock-lag"
	// The node's join: it exists from the moment a node is about to join a cluster until it has inherited the cluster's plugins and
	// settings. It is empty until the node has seen other members, and then has its notes about them.
	NewcomerFile = "newcomer"
	// The node's leave: a backup of the cluster's metadata, until the node joins a cluster or becomes a standalone broker.
	PartingFile = "left.backup"

	// The takeover: a [State]. A directory that has been served and lacks the file is Untranslated.
	TranslationFile = "translates"
	// The takeover: the files that a translation has produced; see Config.WriteTranslatedFiles.
	TranslatedDir = "translated"
	// The takeover: it marks a directory that has been served only with a configured release of EMQX.
	SetReleaseFile = "release.stated"
	// The takeover: it says that the cluster has the previous broker's database, so that the node need not read it again.
	ImportedFile = "database.imported"
	// The takeover: the stored users that mosquitto's password file has hidden. The salt of each stands for its password.
	HiddenUsersFile = "users.hidden"
)

// Dir is the directory that holds everything a node persists. The metadata store locks it.
type Dir struct{ Path string }

// File returns the path of an entry.
func (d Dir) File(name string) string { return filepath.Join(d.Path, name) }

// HasMetadata reports whether a node has used the directory before.
func (d Dir) HasMetadata() bool { return d.Has("format") || d.Has("node_id") }

func (d Dir) isMissing() bool {
	_, err := os.Stat(d.Path)
	return errors.Is(err, fs.ErrNotExist)
}

// Has reports whether an entry exists.
func (d Dir) Has(name string) bool {
	_, err := os.Stat(d.File(name))
	return err == nil
}

// HasOpenedMetadata reports whether an earlier start got as far as opening the metadata. A first start that was interrupted
// before that has written none of these entries.
func (d Dir) HasOpenedMetadata() bool {
	return d.Has(OpenedFile) || (d.HasMetadata() && d.Has(StoreDir)) || d.hasJournal()
}

// hasJournal reports whether the store has a segment. The directory alone proves nothing, because it may be the mount point of a new disk.
func (d Dir) hasJournal() bool {
	segments, _ := fs.Glob(os.DirFS(d.File(StoreDir)), "*.log") // the pattern is valid
	return len(segments) > 0
}

// State says how a data directory has been used with the files of EMQX 5 or mosquitto.
type State string

// The states of a data directory.
const (
	New          State = "new"          // no node has served with it yet
	Translated   State = "translated"   // it was last served with the translation
	Untranslated State = "untranslated" // it was last served without
)

// State returns the state of the directory, which need not exist. It is "" if the record is empty or damaged.
func (d Dir) State() State {
	text, _ := os.ReadFile(d.File(TranslationFile)) // a marker that cannot be read has recorded nothing
	switch state := State(strings.TrimSpace(string(text))); {
	case !d.HasMetadata():
		return New
	case !d.Has(TranslationFile):
		return Untranslated
	case state == New, state == Translated, state == Untranslated:
		return state
	}
	return ""
}

// MarkNew records the release in a directory that no node has used. It must precede the opening of the metadata, so that a first start
// that is interrupted does not look like an upgrade.
func (d Dir) MarkNew(release string) error {
	if d.HasMetadata() {
		return nil
	}
	err := os.MkdirAll(d.Path, 0o700)
	if err == nil {
		err = atomicfile.WriteFile(d.File(TranslationFile), []byte(New+"\n"), 0o600)
	}
	if err == nil {
		err = atomicfile.WriteFile(d.File(CreatedFile), []byte(release+"\n"), 0o600)
	}
	if err != nil {
		return d.Unusable(err)
	}
	return nil
}

// MarkOpened writes OpenedFile, unless it exists.
func (d Dir) MarkOpened() error {
	if d.Has(OpenedFile) {
		return nil
	}
	return atomicfile.WriteFile(d.File(OpenedFile), []byte("detect\n"), 0o600)
}
