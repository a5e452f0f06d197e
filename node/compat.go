package node

import (
	"errors"
	"io/fs"
	"os"
	"strings"
)

// ways is a file of the data directory. It says whether the release of EMQ's files and
// variables decides how the node answers. It does not where the directory is older than
// compat.release: programs were written for its answers.
const (
	waysFile       = "ways"
	waysGiven      = "given"
	waysDocumented = "documented"
)

// settleWays reads the file, and makes it at the first start. old says that the directory
// was there before.
func (n *Node) settleWays(old bool) error {
	text, err := os.ReadFile(n.data.file(waysFile))
	says := strings.TrimSpace(string(text))
	if errors.Is(err, fs.ErrNotExist) {
		says = waysGiven
		if old {
			says = waysDocumented
		}
		err = writeFile(n.data.file(waysFile), []byte(says+"\n"), 0o600)
	}
	if err != nil {
		return n.data.refused(err)
	}
	n.documented = says == waysDocumented
	if guess, guessed := n.base.Load().GuessedRelease(); guessed && n.documented {
		n.logging.always.Info("answers as documented, as before, though it is given the configuration of EMQ "+string(guess)+"; compat.release = "+string(guess)+" changes that", "node", n.name)
	}
	if n.documented {
		n.base.Store(n.base.Load().WithoutGuess())
	}
	return nil
}

// isOld reports whether the data directory has been a node's before.
func (d dataDir) isOld() bool {
	_, err := os.Stat(d.file("format"))
	return err == nil
}
