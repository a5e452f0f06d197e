package upgrade

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

// A release is a minor version. A later release is greater.
type release int

const (
	v0_8 release = iota + 8
	v0_9
	v0_10
	v0_11
	v0_12
	v0_13
	v0_14

	current = v0_14 // the release of this source tree
)

// releaseOfFormat has the release that writes each number into the file format. A start raises that number once all questions are
// answered. Lower numbers identify no release, because a new directory has one too.
var releaseOfFormat = map[int]release{4: v0_12, 5: v0_13, 6: v0_14}

// ClosedStamp ends the checksum in the file access-stamp, which each start brings up to date. Releases with open defaults omit it.
const ClosedStamp = "/17"

var releaseBefore090 = lazyregexp.New(`^0\.[0-8]\.`)

// An age says which steps a directory needs.
type age struct {
	last    release   // the release that last wrote the directory; those before 0.10.0 leave the same evidence, and count as 0.10.0
	pending []release // the releases whose steps are due even if last is not earlier
}

func (a age) predates(r release) bool { return a.last < r || slices.Contains(a.pending, r) }

// lastRelease tells from the marker files which release last wrote the directory. A new directory belongs to the current release.
func (d Directory) lastRelease() (a age) {
	creator, hasCreator := d.read(datadir.CreatedFile)
	stamp, _ := d.read(datadir.AccessStampFile)
	checksum, _, isStamp := strings.Cut(stamp, " ")
	hasStamp := d.has(datadir.AccessStampFile)

	// Two files must agree that 0.8.0 or an earlier release has created the directory, so that one lost file does not make it look old.
	// Its settings are derived again whenever datadir.UpgradeFile is lost, whichever release has served it since.
	predatesTranslation := d.hasMetadata() && !d.has(datadir.TranslationFile) && (!hasCreator || releaseBefore090().MatchString(creator))
	if predatesTranslation {
		a.pending = append(a.pending, v0_9)
	}
	// A start renews the stamp after it has raised the format. If it is interrupted in between, no client has met the closed defaults yet.
	hadOpenDefaults := predatesTranslation && !hasStamp || isStamp && strings.Contains(checksum, "/") && !strings.HasSuffix(checksum, ClosedStamp)
	if hadOpenDefaults {
		a.pending = append(a.pending, v0_11)
	}

	switch format := d.readFormat(); {
	case format >= 4:
		a.last = cmp.Or(releaseOfFormat[format], current) // the metadata refuses a later format
	case !d.hasMetadata(), !hasStamp && !predatesTranslation: // no start has passed the checks yet
		a.last = current
	case d.has(datadir.CredentialsFile):
		// The format file was lost. A repeated question harms less than a skipped one, but the behavior of 0.11.0 must not return.
		a.last = v0_12
	case !hadOpenDefaults:
		a.last = v0_11
	default:
		a.last = v0_10
	}
	return a
}

// predates reports whether the directory needs the steps that precede r.
func (d Directory) predates(r release) bool { return d.lastRelease().predates(r) }

func (d Directory) readFormat() int {
	text, _ := d.read("format")
	format, _ := strconv.Atoi(text) // anything but a number gives 0
	return format
}

// read returns the trimmed text of a file. A file that cannot be read exists, and has no text.
func (d Directory) read(name string) (text string, exists bool) {
	content, err := os.ReadFile(filepath.Join(d.Path, name))
	return strings.TrimSpace(string(content)), !errors.Is(err, fs.ErrNotExist)
}

func (d Directory) has(name string) bool { return datadir.Dir{Path: d.Path}.Has(name) }

func (d Directory) hasMetadata() bool { return datadir.Dir{Path: d.Path}.HasMetadata() }
