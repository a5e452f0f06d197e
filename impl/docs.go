package impl

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/swaggest/swgui/v5/static"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// docsBase is the path of the API documentation pages.
const docsBase = "/api-docs/"

// Docs serves the OpenAPI documents and Swagger UI. It needs neither internet access nor credentials.
//
//	/api-docs/                                          Swagger UI, with a selector for all documents
//	/api-docs/{v2,v3,v3-code,lacewing,node}.{json,yaml} each document under a fixed name
//	/api/v2/openapi.{json,yaml}                         REST API v2
//	/api/v3/openapi.{json,yaml}                         REST API v3, in the configured dialect
//	/api/lacewing/v1/openapi.{json,yaml}                the Lacewing API
//	/api/node/openapi.{json,yaml}                       the node API
type Docs struct {
	dialect func() openapi.Document
	files   map[string]func() docFile // by path; /api/v3/openapi.* is resolved for each request
}

// docFile is a static file, ready to be served.
type docFile struct {
	contentType string
	etag        string
	body        []byte
	gzipped     []byte // nil for small files
}

// serve writes the file, compressed if the client accepts gzip.
func (f docFile) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Type", f.contentType)
	h.Set("Vary", "Accept-Encoding")
	body, etag := f.body, f.etag
	if f.gzipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body, etag = f.gzipped, f.etag+"-gzip"
	}
	h.Set("ETag", `"`+etag+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

// listedDocs are the documents that Swagger UI offers, in display order.
var listedDocs = append(slices.Clone(openapi.Documents), openapi.Lacewing, openapi.Node)

// NewDocs returns a Docs that prepares each file on first use. It calls dialect for each request to find the v3
// document of the configured dialect.
func NewDocs(dialect func() openapi.Document) *Docs {
	d := &Docs{dialect: dialect, files: make(map[string]func() docFile)}
	for _, doc := range listedDocs {
		d.files[docsBase+string(doc)+".json"] = once("application/json", doc.JSON)
		d.files[docsBase+string(doc)+".yaml"] = once("application/yaml", func() ([]byte, error) { return doc.YAML(), nil })
	}
	d.files[docsBase] = once(htmlType, func() ([]byte, error) { return []byte(page), nil })
	d.files[docsBase+"swagger-ui.css"] = once("text/css; charset=utf-8", asset("swagger-ui.css"))
	for _, name := range []string{"swagger-ui-bundle.js", "swagger-ui-standalone-preset.js"} {
		d.files[docsBase+name] = once("text/javascript; charset=utf-8", asset(name))
	}
	return d
}

const htmlType = "text/html; charset=utf-8"

// once prepares a file on first use. All files are embedded in the binary, so a read error means a broken build.
func once(contentType string, read func() ([]byte, error)) func() docFile {
	return sync.OnceValue(func() docFile {
		body, err := read()
		if err != nil {
			panic("impl: embedded file: " + err.Error())
		}
		sum := sha256.Sum256(body)
		f := docFile{contentType: contentType, body: body, etag: base64.RawURLEncoding.EncodeToString(sum[:12])}
		if len(body) > 4096 {
			var buf bytes.Buffer
			w := gzip.NewWriter(&buf)
			w.Write(body) // writing to memory cannot fail
			w.Close()
			f.gzipped = buf.Bytes()
		}
		return f
	})
}

// asset returns a function that reads and decompresses an embedded Swagger UI file.
func asset(name string) func() ([]byte, error) {
	return func() ([]byte, error) {
		f, err := static.FS.Open(name + ".gz")
		if err != nil {
			return nil, err
		}
		defer f.Close() // read-only
		z, err := gzip.NewReader(f)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return io.ReadAll(z)
	}
}

// canonicalPath maps a request path to its key in d.files.
func (d *Docs) canonicalPath(path string) string {
	switch path {
	case "/api/v2/openapi.json", "/api/v2/openapi.yaml":
		return docsBase + string(openapi.V2) + path[len(path)-5:]
	case "/api/v3/openapi.json", "/api/v3/openapi.yaml":
		return docsBase + string(d.dialect()) + path[len(path)-5:]
	case "/api/lacewing/v1/openapi.json", "/api/lacewing/v1/openapi.yaml":
		return docsBase + string(openapi.Lacewing) + path[len(path)-5:]
	case "/api/node/openapi.json", "/api/node/openapi.yaml":
		return docsBase + string(openapi.Node) + path[len(path)-5:]
	}
	return path
}

// Serves reports whether the request is for an OpenAPI document or a documentation page. It is called before
// authentication.
func (d *Docs) Serves(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	switch path := r.URL.Path; path {
	case strings.TrimSuffix(docsBase, "/"), docsBase + "documents.js":
		return true
	default:
		_, ok := d.files[d.canonicalPath(path)]
		return ok
	}
}

// ServeHTTP handles a request for which Serves returned true.
func (d *Docs) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // always revalidate; the ETag makes that cheap
	switch r.URL.Path {
	case strings.TrimSuffix(docsBase, "/"):
		h.Set("Location", docsBase[1:]) // relative, because a reverse proxy may add a path prefix
		w.WriteHeader(http.StatusMovedPermanently)
		return
	case docsBase + "documents.js":
		h.Set("Content-Type", "text/javascript; charset=utf-8")
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(d.script()))
		return
	}
	file, ok := d.files[d.canonicalPath(r.URL.Path)]
	if !ok {
		http.NotFound(w, r)
		return
	}
	f := file()
	if f.contentType == htmlType {
		// Everything is loaded from this server. Swagger UI needs inline styles and data: images.
		h.Set("Content-Security-Policy", "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; form-action 'self'")
	}
	f.serve(w, r)
}

// script returns the JavaScript that starts Swagger UI. The v3 document of the configured dialect is listed first.
func (d *Docs) script() []byte {
	type entry struct {
		URL  string `json:"url"`
		Name string `json:"name"`
	}
	names := map[openapi.Document]string{
		openapi.V2: "REST API v2", openapi.V3Items: "REST API v3, items dialect", openapi.V3Code: "REST API v3, code dialect",
		openapi.Lacewing: "Lacewing API",
		openapi.Node:     "Node API (dashboard listener)",
	}
	active := d.dialect()
	entries := []entry{{docsBase + string(active) + ".yaml", names[active] + " (active)"}}
	for _, doc := range listedDocs {
		if doc != active {
			entries = append(entries, entry{docsBase + string(doc) + ".yaml", names[doc]})
		}
	}
	urls, err := json.Marshal(entries)
	if err != nil {
		panic(err) // strings always encode
	}
	return fmt.Appendf(nil, `// A reverse proxy may serve the node below a path.
const prefix = new URL("..", location.href).pathname.slice(0, -1);
window.ui = SwaggerUIBundle({
  urls: %s.map((entry) => ({ ...entry, url: prefix + entry.url })),
  requestInterceptor: (request) => {
    const url = new URL(request.url, location.href);
    if (!request.loadSpec && url.origin === location.origin) {
      url.pathname = prefix + url.pathname;
      request.url = url.href;
    }
    return request;
  },
  dom_id: "#swagger-ui",
  presets: [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
  layout: "StandaloneLayout",
  deepLinking: true,
  displayOperationId: true,
  docExpansion: "list",
  defaultModelsExpandDepth: -1,
  validatorUrl: null,
  // The documented example ban expired in 2018. Offer one that expires in an hour instead.
  responseInterceptor: (answer) => {
    if (answer.url.includes("%s") && answer.text) {
      answer.text = answer.text.replace(/(until: )1[0-9]{9}\b/g, (_, key) => key + Math.floor(Date.now() / 1000 + 3600));
    }
    return answer;
  }
});
`, urls, docsBase)
}

const page = `<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Lacewing REST API</title>
<link rel="stylesheet" href="swagger-ui.css">
<link rel="icon" href="data:,">
</head>
<body>
<div id="swagger-ui"></div>
<script src="swagger-ui-bundle.js"></script>
<script src="swagger-ui-standalone-preset.js"></script>
<script src="documents.js"></script>
</body>
</html>
`
