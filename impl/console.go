package impl

import (
	"cmp"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
)

// consolePolicy is the console's Content Security Policy. It restricts the console to this server, which also serves
// MQTT over WebSocket. Charts size their canvas from a script, which needs no exception.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

// mqttPath is the path of MQTT over WebSocket on the dashboard listener.
const mqttPath = "/mqtt"

// console maps URL paths to the console's static files.
type console map[string]func() docFile

// consoleTypes has the content types by extension. Package mime would load the tables of the system, which take memory and differ
// between machines.
var consoleTypes = map[string]string{
	".html": htmlType, ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".txt": "text/plain; charset=utf-8",
	".svg": "image/svg+xml", ".woff2": "font/woff2",
}

// newConsole indexes the static files. Each file is read and compressed on first use.
func newConsole(files fs.FS) (console, error) {
	c := console{}
	if files == nil {
		return c, nil
	}
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		kind := cmp.Or(consoleTypes[path.Ext(name)], "application/octet-stream")
		c["/"+name] = once(kind, func() ([]byte, error) { return fs.ReadFile(files, name) })
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the console's files: %w", err)
	}
	c["/"] = c["/index.html"]
	return c, nil
}

// serve responds with a static file and reports whether the path names one. The files need no login, because they are
// the same in every installation.
func (c console) serve(w http.ResponseWriter, r *http.Request) bool {
	prepare := c[r.URL.Path]
	if prepare == nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", consolePolicy)
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), microphone=(), geolocation=()")
	h.Set("Cache-Control", "no-cache") // always revalidate; the ETag makes that cheap
	if strings.HasPrefix(r.URL.Path, "/assets/") {
		h.Set("Cache-Control", "public, max-age=31536000, immutable") // the file name contains a content hash
	}
	prepare().serve(w, r)
	return true
}
