package node

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// compatFile, in the data directory, records whether the node emulates the EMQ release that its configuration files
// and environment variables come from. A directory that is older than compat.release keeps the documented behavior,
// because programs already depend on it.
const (
	compatFile       = "ways"
	compatDetect     = "given"
	compatDocumented = "documented"
)

// loadCompatMode reads compatFile, or creates it if it is missing. existed reports whether a node had used the data
// directory before this start.
func (n *Node) loadCompatMode(existed bool) error {
	text, err := os.ReadFile(n.data.file(compatFile))
	mode := strings.TrimSpace(string(text))
	if errors.Is(err, fs.ErrNotExist) {
		mode = compatDetect
		if existed {
			mode = compatDocumented
		}
		err = atomicfile.WriteFile(n.data.file(compatFile), []byte(mode+"\n"), 0o600)
	}
	if err != nil {
		return n.data.unusable(err)
	}
	if mode != compatDocumented {
		return nil
	}
	base := n.conf.base.Load()
	if release, detected := base.GuessedRelease(); detected {
		n.logging.always.Info("EMQ configuration detected, but this installation keeps the documented behavior: set compat.release to emulate that release",
			"node", n.name, "release", string(release))
	}
	n.conf.ignoreDetectedRelease = true
	n.conf.base.Store(base.WithoutGuess())
	return nil
}
