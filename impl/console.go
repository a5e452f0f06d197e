package impl

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

// consolePolicy is the console's Content Security Policy. It restricts the console to this server, which also serves
// MQTT over WebSocket. Charts size their canvas from a script, which needs no exception.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

// console serves the console's static files.
//
// The files in assets have the same names in every release, so they are served as /assets/VERSION/NAME, where VERSION
// is a hash of all of them. Otherwise a page that stays open during an upgrade would mix the scripts of two releases.
// Such a page now fails to load its next script, and reloads itself.
type console struct {
	files   map[string]func() docFile // by URL path, without the version
	version func() string
}

const assetsPath = "/assets/"

// consoleTypes has the content types by extension. Package mime would load the tables of the system, which take memory and differ
// between machines.
var consoleTypes = map[string]string{
	".html": htmlType, ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".txt": "text/plain; charset=utf-8",
	".svg": "image/svg+xml", ".woff2": "font/woff2",
}

// newConsole indexes the static files. Each file is read and compressed on first use.
func newConsole(files fs.FS) (console, error) {
	if files == nil {
		return console{}, nil
	}
	var assets []string
	c := console{files: map[string]func() docFile{}, version: sync.OnceValue(func() string { return hashFiles(files, assets) })}
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if strings.HasPrefix("/"+name, assetsPath) {
			assets = append(assets, name)
		}
		kind := cmp.Or(consoleTypes[path.Ext(name)], "application/octet-stream")
		c.files["/"+name] = once(kind, func() ([]byte, error) {
			data, err := fs.ReadFile(files, name)
			if name == "index.html" { // the assets refer to each other by relative URLs, which keep the version
				data = bytes.ReplaceAll(data, []byte(`".`+assetsPath), []byte(`".`+assetsPath+c.version()+"/"))
			}
			return data, err
		})
		return nil
	})
	if err != nil {
		return console{}, fmt.Errorf("list the console's files: %w", err)
	}
	c.files["/"] = c.files["/index.html"]
	return c, nil
}

// hashFiles returns a short hash of the names and contents of embedded files.
func hashFiles(files fs.FS, names []string) string {
	sum := sha256.New()
	for _, name := range names {
		data, err := fs.ReadFile(files, name)
		if err != nil {
			panic("impl: embedded file: " + err.Error())
		}
		fmt.Fprintln(sum, name, len(data))
		sum.Write(data)
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

// find returns the file at a URL path, or nil, with its Cache-Control header.
func (c console) find(urlPath string) (file func() docFile, caching string) {
	rest, isAsset := strings.CutPrefix(urlPath, assetsPath)
	if !isAsset {
		return c.files[urlPath], "no-cache" // always revalidate; the ETag makes that cheap
	}
	version, name, _ := strings.Cut(rest, "/")
	if file = c.files[assetsPath+name]; file == nil || version != c.version() {
		return nil, ""
	}
	return file, "public, max-age=31536000, immutable"
}

// serve responds with a static file and reports whether the path names one. The files need no login, because they are
// the same in every installation.
func (c console) serve(w http.ResponseWriter, r *http.Request) bool {
	prepare, caching := c.find(r.URL.Path)
	if prepare == nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", consolePolicy)
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), microphone=(), geolocation=()")
	h.Set("Cache-Control", caching)
	prepare().serve(w, r)
	return true
}
