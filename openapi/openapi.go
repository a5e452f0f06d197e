// Package openapi embeds the OpenAPI documents, which are the source of truth for Lacewing's HTTP APIs. The documents
// are served to users, requests are validated against them, and the conformance suite replays their examples. README.md
// describes their conventions and the generated code.
package openapi

import (
	"embed"
	"fmt"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"
)

// Document names a published document.
type Document string

// The documents. V3Code is derived from V3Items by tools/dialect. Lacewing and Node describe Lacewing's own APIs, which
// have no EMQ equivalent.
const (
	V2       Document = "v2"
	V3Items  Document = "v3"
	V3Code   Document = "v3-code"
	V4       Document = "v4"
	V5       Document = "v5"
	Lacewing Document = "lacewing"
	Node     Document = "node"
)

// Documents lists the documents of the compatible APIs in display order. DocumentsOfEMQ lists those that describe an API
// completely, with the examples of EMQ's documentation.
var (
	Documents      = []Document{V2, V3Items, V3Code, V4, V5}
	DocumentsOfEMQ = Documents[:3:3]
)

//go:embed v2.yaml v3.yaml v3-code.yaml v4.yaml v5.yaml lacewing.yaml node.yaml
var files embed.FS

// YAML returns the document's source. It panics if d is not one of the constants above.
func (d Document) YAML() []byte {
	b, err := files.ReadFile(string(d) + ".yaml")
	if err != nil {
		panic("openapi: no document " + string(d))
	}
	return b
}

var jsonOf sync.Map // Document -> func() ([]byte, error)

// JSON returns the document as JSON, with keys in source order. The result is cached, so callers must not modify it.
func (d Document) JSON() ([]byte, error) {
	f, _ := jsonOf.LoadOrStore(d, sync.OnceValues(func() ([]byte, error) { return yamlToJSON(d.YAML()) }))
	return f.(func() ([]byte, error))()
}

// Load parses the document and resolves all references. Each call returns a new tree.
func (d Document) Load() (*openapi3.T, error) {
	doc, err := openapi3.NewLoader().LoadFromData(d.YAML())
	if err != nil {
		return nil, fmt.Errorf("load document %s: %w", d, err)
	}
	return doc, nil
}
