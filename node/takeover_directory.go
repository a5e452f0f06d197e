package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// This file has what the data directory records about a takeover, and guards the move from mosquitto's files to the result of config translate.

// DirectoryState says how a data directory has been used with the files of EMQX 5 or mosquitto.
type DirectoryState = datadir.State

// The states of a data directory.
const (
	NewDirectory = datadir.New          // no node has served with it yet
	Translated   = datadir.Translated   // it was last served with the translation
	Untranslated = datadir.Untranslated // it was last served without
)

// ReadDirectoryState returns the state of a data directory, which need not exist. It is "" if the record is empty or damaged.
func ReadDirectoryState(dir string) DirectoryState { return datadir.Dir{Path: dir}.State() }

// HasAlwaysHadRelease reports whether no node has served with a data directory without a configured release of EMQX.
func HasAlwaysHadRelease(dir string) bool {
	return ReadDirectoryState(dir) == NewDirectory || datadir.Dir{Path: dir}.Has(datadir.SetReleaseFile)
}

// HasImportedDatabase reports whether the node of a data directory no longer needs the database of EMQX 5 or mosquitto.
func HasImportedDatabase(dir string) bool { return datadir.Dir{Path: dir}.Has(datadir.ImportedFile) }

// HasChangedSinceImport reports whether the file at path is newer than the import of a database into dir.
func HasChangedSinceImport(dir, path string) bool {
	marker, markerErr := os.Stat(datadir.Dir{Path: dir}.File(datadir.ImportedFile))
	file, err := os.Stat(path)
	return markerErr == nil && err == nil && file.ModTime().After(marker.ModTime())
}

// recordSetRelease keeps datadir.SetReleaseFile current. It must run while a new directory still counts as new.
func (t *takeover) recordSetRelease() {
	var err error
	switch path := t.layers.data.File(datadir.SetReleaseFile); {
	case !t.loaded().StatesEMQXRelease():
		if t.layers.data.Has(datadir.SetReleaseFile) {
			err = os.Remove(path)
		}
	case ReadDirectoryState(t.layers.data.Path) == NewDirectory:
		err = atomicfile.WriteFile(path, nil, 0o600)
	}
	if err != nil {
		t.layers.log.Error("cannot record whether the release of EMQX is configured: the next start may decide differently", "err", err)
	}
}

// recordTranslation records whether the node serves with the translation.
func (t *takeover) recordTranslation() {
	t.recordSetRelease()
	now := Untranslated
	if t.loaded().Translation().Applies() {
		now = Translated
	}
	if ReadDirectoryState(t.layers.data.Path) == now {
		return
	}
	if err := atomicfile.WriteFile(t.layers.data.File(datadir.TranslationFile), []byte(now+"\n"), 0o600); err != nil {
		t.layers.log.Error("cannot record whether the configuration of EMQX 5 applies: the next start may decide differently", "err", err)
	}
}

// removeTranslatedFiles removes the files of earlier translations, which may be private keys.
func (t *takeover) removeTranslatedFiles() {
	paths, _ := filepath.Glob(filepath.Join(startup.Absolute(t.layers.data.File(datadir.TranslatedDir)), "*")) // the next start tries again
	if len(paths) == 0 {
		return
	}
	for _, v := range t.loaded().Values() {
		paths = slices.DeleteFunc(paths, func(path string) bool { return path == v.Text })
	}
	for _, path := range paths {
		_ = os.Remove(path)
	}
}

// checkTranslationIsCurrent returns an error if base was translated from files that have changed since, and the node of dir has yet to
// move to it. was is the record of the configuration file that the node has last served with.
func checkTranslationIsCurrent(dir datadir.Dir, base *config.Config, was config.Restrictions) error {
	isMoving := was.IsMosquitto || ReadDirectoryState(dir.Path) == NewDirectory
	if !isMoving || base.Mosquitto() != nil || base.File() == "" {
		return nil
	}
	path := startup.Absolute(filepath.Join(filepath.Dir(base.File()), config.SourcesFile))
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err != nil && !was.IsMosquitto { // a new node can do without the private directory
		return nil
	}
	var record config.TranslationRecord
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether mosquitto's files have changed since their translation: %s: %w; translate them again, or delete that file",
			path, config.FileError(err))
	}
	changed := record.Sources.ListChanged(was.Sources)
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("these files of mosquitto have changed since their translation, so access that was withdrawn could return:\n  %s\n"+
		"Translate them again into an empty directory, and start with the result:\n  lacewing config translate %s --output DIR\n"+
		"To start without those changes, delete %s", strings.Join(changed, "\n  "), shell.Quote(record.File), path)
}

// leavesMosquitto reports whether the node has last served with mosquitto's files, and now has others. It must precede confirmLoad.
func (t *takeover) leavesMosquitto() bool {
	var was restrictionsRecord
	text, _ := os.ReadFile(t.layers.data.File(restrictionsFiles[0].name)) // findLoss has reported the errors
	return json.Unmarshal(text, &was) == nil && was.IsMosquitto && t.loaded().Mosquitto() == nil
}
