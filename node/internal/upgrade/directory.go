package upgrade

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// read returns the trimmed text of a file. A file that cannot be read exists, and has no text.
func (d Directory) read(name string) (text string, exists bool) {
	content, err := os.ReadFile(filepath.Join(d.Path, name))
	return strings.TrimSpace(string(content)), !errors.Is(err, fs.ErrNotExist)
}

func (d Directory) has(name string) bool {
	_, err := os.Stat(filepath.Join(d.Path, name))
	return err == nil
}

func (d Directory) hasMetadata() bool { return d.has("format") || d.has("node_id") }

// formatOf012 is the format of a directory that 0.12.0 has served. A start raises it once all questions are answered.
const formatOf012 = 4

// predates013 reports whether 0.12.0 or an earlier release was the last to serve the directory. A directory that has lost its format
// file counts too, because a repeated question harms less than a skipped one.
func (d Directory) predates013() bool {
	text, _ := d.read("format")
	format, _ := strconv.Atoi(text) // anything but a number gives 0
	// A new directory has the lowest format until its first start has passed the checks, and gets its stamp after that.
	wasServed := format == formatOf012 || d.has("access-stamp") || d.predatesTranslation()
	return format <= formatOf012 && d.hasMetadata() && wasServed
}

var releaseBefore090 = lazyregexp.New(`^0\.[0-8]\.`)

// predatesTranslation reports whether 0.8.0 or an earlier release has created the directory. Such a directory has no file translates,
// and its file created is missing or names such a release. One lost file therefore does not make a directory look old.
func (d Directory) predatesTranslation() bool {
	creator, hasCreator := d.read("created")
	return d.hasMetadata() && !d.has("translates") && (!hasCreator || releaseBefore090().MatchString(creator))
}

// keepEmulatedRelease concerns the releases that did not derive compat.release from EMQ's files and variables, or not from those of
// EMQX 5. The emulation would change how plugins judge logins, and could make the metrics public.
func keepEmulatedRelease(d Directory) (key, value string) {
	guessed, withoutEMQX5 := d.Config.GuessedRelease()
	kept := guessed
	switch mode, hasMode := d.read("ways"); {
	case mode == "documented", !hasMode && !d.has("created"):
		kept = config.Own
	case mode == "given":
		kept = withoutEMQX5
	}
	if kept == guessed {
		return "", ""
	}
	return config.ReleaseKey, cmp.Or(string(kept), "documented")
}

// keepIgnoringEMQX5 concerns 0.8.0 and earlier releases. The settings that they have ignored could add listeners and users, replace the
// access rules, or form another cluster.
func keepIgnoringEMQX5(d Directory) (key, value string) {
	if !d.HasEMQX5Input {
		return "", ""
	}
	return config.EMQX5Key, "off"
}

// findMisreadCookie concerns 0.8.0 and earlier releases, which took the text file://PATH for the cookie, and 0.9.0, which cut a variable
// of EMQX 5 at its #. Today's reading would separate the node from its cluster.
func findMisreadCookie(d Directory) string {
	for _, key := range config.CookieKeys {
		text, mayBeInUse := d.Config.UnreadReference(key), true
		if text == "" {
			text, mayBeInUse = d.Config.CutSecret(key)
		}
		if text != "" && mayBeInUse && d.hasMetadata() && raftstore.HasSharedSecret(d.Path, []byte(text)) {
			return text
		}
	}
	return ""
}
