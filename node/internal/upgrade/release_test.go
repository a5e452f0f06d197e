package upgrade

import (
	"archive/zip"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const openStamp, closedStamp = "94406bf95e2f9c92/allow/internal 0\n", "94406bf95e2f9c92/auto/17 0\n"

func writeDirectory(t *testing.T, files texts) string {
	dir := t.TempDir()
	for file, text := range files {
		testkit.WriteFile(t, filepath.Join(dir, file), []byte(text))
	}
	return dir
}

func wantAge(t *testing.T, dir string, want age) {
	t.Helper()
	if got := (Directory{Path: dir}).lastRelease(); got.last != want.last || !slices.Equal(got.pending, want.pending) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestLastRelease(t *testing.T) {
	for name, c := range map[string]struct {
		files texts
		want  age
	}{
		"a new directory":            {want: age{last: current}},
		"an interrupted first start": {texts{"format": "1\n", "created": "0.13.0\n", "translates": ""}, age{last: current}},
		"0.1.0":                      {texts{"format": "1\n"}, age{v0_10, []release{v0_9, v0_11}}},
		"0.11.0":                     {texts{"format": "3\n", "translates": "", "access-stamp": closedStamp}, age{last: v0_11}},
		"0.12.0 without its stamp":   {texts{"format": "4\n", "translates": ""}, age{last: v0_12}},
		"0.13.0":                     {texts{"format": "5\n", "translates": "", "access-stamp": closedStamp}, age{last: v0_13}},
		"0.13.0, created by 0.1.0":   {texts{"format": "5\n", "access-stamp": closedStamp}, age{v0_13, []release{v0_9}}},
		"an interrupted upgrade":     {texts{"format": "5\n", "translates": "", "access-stamp": openStamp}, age{v0_13, []release{v0_11}}},
		"0.11.0 without its format":  {texts{"node_id": "n", "translates": "", "access-stamp": closedStamp}, age{last: v0_11}},
		"a later one without it":     {texts{"node_id": "n", "translates": "", "access-stamp": closedStamp, datadir.CredentialsFile: ""}, age{last: v0_12}},
		"a damaged stamp":            {texts{"format": "5\n", "translates": "", "access-stamp": "x"}, age{last: v0_13}},
	} {
		t.Run(name, func(t *testing.T) { wantAge(t, writeDirectory(t, c.files), c.want) })
	}
}

func TestLastReleaseOfTheSamples(t *testing.T) {
	const features = "conformance/features/testdata/"
	untranslated, open := age{v0_10, []release{v0_9, v0_11}}, age{v0_10, []release{v0_11}}
	for sample, want := range map[string]age{
		"cli/migrate/testdata/level5": untranslated,
		features + "0.3.0":            untranslated,
		features + "level14":          untranslated,
		features + "level15":          open,
		features + "level16":          open,
		features + "level17":          {last: v0_11},
		features + "level18":          {last: v0_12},
		features + "level19":          {last: v0_13},
	} {
		t.Run(filepath.Base(sample), func(t *testing.T) {
			files, err := zip.OpenReader(filepath.Join(testkit.Root(), sample+".zip"))
			testkit.Must(t, err)
			defer files.Close()
			dir := t.TempDir()
			testkit.Must(t, os.CopyFS(dir, files))
			wantAge(t, dir, want)
		})
	}
}

// Without a format of its own, a release would either repeat its questions at each start, or never ask them.
func TestCurrentReleaseHasItsOwnFormat(t *testing.T) {
	d := Directory{Path: t.TempDir()}
	store, err := raftstore.Open(raftstore.Options{Dir: d.Path, Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	testkit.Must(t, store.UpgradeFormat())
	testkit.Must(t, store.Close())
	if format := d.readFormat(); releaseOfFormat[format] != current {
		t.Errorf("this release writes the format %d, which releaseOfFormat gives to release %d, want %d", format, releaseOfFormat[format], current)
	}
}
