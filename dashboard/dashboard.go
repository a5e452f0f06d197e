// Package dashboard embeds the web console that the dashboard listener serves. Its TypeScript sources are in src.
// `make console` builds them into dist, which is committed so that building the broker needs only Go.
package dashboard

import (
	"embed"
	"io/fs"
)

//go:embed all:dist
var built embed.FS

// Files returns the built console. All URLs in it are relative to index.html, and each file name under assets/
// contains a hash of the file's content.
func Files() fs.FS {
	files, err := fs.Sub(built, "dist")
	if err != nil {
		panic(err) // unreachable: the directory name is a valid constant
	}
	return files
}
