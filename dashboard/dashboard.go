// Package dashboard holds the console: the pages that the dashboard listener shows in a browser. They are written in
// TypeScript beside this file, built by `make console` and committed as built, so that the binary needs Go alone.
package dashboard

import (
	"embed"
	"io/fs"
)

//go:embed all:dist
var built embed.FS

// Files are the built files. All addresses in them are relative to index.html. Below assets/ a name holds the hash of
// its content.
func Files() fs.FS {
	files, err := fs.Sub(built, "dist")
	if err != nil {
		panic(err) // the name is a constant
	}
	return files
}
