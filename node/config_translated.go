package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// This file guards the move from mosquitto's files to the result of config translate.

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
func (n *Node) leavesMosquitto() bool {
	var was restrictionsRecord
	text, _ := os.ReadFile(n.data.File(restrictionsFiles[0].name)) // findLoss has reported the errors
	return json.Unmarshal(text, &was) == nil && was.IsMosquitto && n.LoadedConfig().Mosquitto() == nil
}
