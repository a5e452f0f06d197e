package dashboard

import (
	"bytes"
	"compress/gzip"
	"io/fs"
	"regexp"
	"testing"
)

// most is what the whole console may have, compressed; so the first page has less.
const most = 150_000

func TestConsoleIsSmall(t *testing.T) {
	total := 0
	err := fs.WalkDir(Files(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(Files(), name)
		var small bytes.Buffer
		w := gzip.NewWriter(&small)
		_, _ = w.Write(data) // into memory
		_ = w.Close()
		t.Logf("%6d %s", small.Len(), name)
		total += small.Len()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if total < 20_000 || total > most {
		t.Errorf("got %d bytes compressed, want at most %d", total, most)
	}
}

// TestPagesKeepTheirPolicy holds the built files against the Content-Security-Policy that they are served with: scripts
// and styles from files alone, nothing from other hosts, no code made of text.
func TestPagesKeepTheirPolicy(t *testing.T) {
	index, err := fs.ReadFile(Files(), "index.html")
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{`<style`, ` style=`, ` on[a-z]+=`, `<script[^>]*>[^<]`, `(src|href)="(/|[a-z]+:)`} {
		if found := regexp.MustCompile(bad).Find(index); found != nil {
			t.Errorf("index.html has %q", found)
		}
	}
	err = fs.WalkDir(Files(), "assets", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(Files(), name)
		for _, bad := range []string{`new Function\(`, `\beval\(`, `url\(["']?(data|https?):`, `fetch\(["'` + "`" + `]https?:`} {
			if found := regexp.MustCompile(bad).Find(data); found != nil {
				t.Errorf("%s has %q", name, found)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
