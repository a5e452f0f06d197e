package featurelevel

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestNoLevelIsDeclaredElsewhere(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^(const |\t)\w*Level +=  *\d+\b.*`)
	root := os.DirFS("../..")
	for _, dir := range []string{"cli", "cluster", "impl", "node", "plugins", "raftstore"} {
		err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(root, path)
			for _, line := range declaration.FindAll(text, -1) {
				t.Errorf("%s declares a feature level outside the table: %s", path, line)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
