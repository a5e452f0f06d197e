package node

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// compatFile, in the data directory, records whether the node emulates the EMQ release that its configuration files
// and environment variables come from. A directory that is older than compat.release keeps the documented behavior,
// because programs already depend on it.
const (
	compatFile       = "ways"
	compatDetect     = "detect"
	compatDetectEMQ  = "given" // the directory is older than the detection of EMQX 5
	compatDocumented = "documented"
)

// loadCompatMode reads compatFile, or creates it if it is missing. existed reports whether a node had used the data
// directory before this start.
func (n *Node) loadCompatMode(existed bool) error {
	text, err := os.ReadFile(n.data.file(compatFile))
	mode := strings.TrimSpace(string(text))
	if errors.Is(err, fs.ErrNotExist) {
		mode = compatDetect
		if existed && !n.data.has(createdFile) { // a directory with that file has lost compatFile
			mode = compatDocumented
		}
		err = atomicfile.WriteFile(n.data.file(compatFile), []byte(mode+"\n"), 0o600)
	}
	if err != nil {
		return n.data.unusable(err)
	}
	switch mode {
	case compatDocumented:
		n.conf.limitGuess = (*config.Config).WithoutGuess
	case compatDetectEMQ:
		n.conf.limitGuess = (*config.Config).WithoutGuessOfEMQX5
	default:
		return nil
	}
	base := n.conf.base.Load()
	limited := n.conf.limitGuess(base)
	if release, detected := base.GuessedRelease(); detected && limited != base {
		n.logging.always.Info("EMQ configuration detected, but this installation keeps its behavior: set compat.release to emulate that release",
			"node", n.name, "release", string(release))
	}
	n.conf.base.Store(limited)
	return nil
}
