package impl

import (
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
)

// consolePolicy lets a page of the console load and ask nothing but this server, which also serves MQTT over WebSocket beside it. Charts set the size of
// their canvas from a script, which needs no exception.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

// mqttPath is where the console's listener speaks MQTT over WebSocket.
const mqttPath = "/mqtt"

// console are the files of the console by path.
type console map[string]func() docFile

// newConsole lists the files below files; each is prepared when it is first asked for.
func newConsole(files fs.FS) (console, error) {
	c := console{}
	if files == nil {
		return c, nil
	}
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		kind := mime.TypeByExtension(path.Ext(name))
		if kind == "" {
			kind = "application/octet-stream"
		}
		c["/"+name] = once(kind, func() ([]byte, error) { return fs.ReadFile(files, name) })
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("files of the console: %w", err)
	}
	c["/"] = c["/index.html"]
	return c, nil
}

// serve answers with a file, and reports whether there is one. Nobody has to have logged in for them: they are the same everywhere.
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
	h.Set("Cache-Control", "no-cache") // ask again, the ETag makes it cheap
	if strings.HasPrefix(r.URL.Path, "/assets/") {
		h.Set("Cache-Control", "public, max-age=31536000, immutable") // the name holds the hash of the content
	}
	prepare().serve(w, r)
	return true
}
