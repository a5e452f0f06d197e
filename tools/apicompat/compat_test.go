package apicompat

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/oasdiff/oasdiff/checker"
	"github.com/oasdiff/oasdiff/diff"
	"github.com/oasdiff/oasdiff/load"
)

// levels states the project's promise where it differs from oasdiff's defaults. Released fields and operation IDs stay,
// because generated clients are named after them. A response may get new enum values, such as a new kind of alert.
var levels = map[string]checker.Level{
	checker.ResponseOptionalPropertyRemovedId: checker.ERR,
	checker.APIOperationIdRemovedId:           checker.ERR,
	checker.ResponsePropertyEnumValueAddedId:  checker.INFO,
}

// breakingChanges describes each change that could break a program written against the old document.
func breakingChanges(t *testing.T, old, current []byte) (found []string) {
	t.Helper()
	parse := func(text []byte) *load.SpecInfo {
		spec, err := load.NewSpecInfoFromData(openapi3.NewLoader(), text, "openapi.yaml", load.WithFlattenAllOf())
		if err != nil {
			t.Fatal(err)
		}
		return spec
	}
	report, err := diff.GetFromSpecInfo(diff.NewConfig(), parse(old), parse(current))
	if err != nil {
		t.Fatal(err)
	}
	config := checker.NewConfig(checker.GetAllChecks(), checker.WithSeverityLevels(levels))
	for _, c := range checker.CheckBackwardCompatibility(config, report) {
		found = append(found, fmt.Sprintf("%s %s: %s", c.GetOperation(), c.GetPath(), c.GetUncolorizedText(checker.NewDefaultLocalizer())))
	}
	return found
}

func gunzip(t *testing.T, path string) []byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestDocumentsStayCompatible(t *testing.T) {
	released, err := filepath.Glob("released/*.yaml.gz")
	if err != nil || len(released) == 0 {
		t.Fatalf("no released documents: %v", err)
	}
	// A correction declares a rule that the released server already enforces, so it breaks no request that has worked.
	corrections, err := os.ReadFile("released/corrections.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range released {
		name := strings.TrimSuffix(filepath.Base(path), ".gz")
		t.Run(name, func(t *testing.T) {
			current, err := os.ReadFile(filepath.Join("../../openapi", name))
			if err != nil {
				t.Fatal(err)
			}
			for _, change := range breakingChanges(t, gunzip(t, path), current) {
				if !strings.Contains(string(corrections), name+": "+change+"\n") {
					t.Error(change)
				}
			}
		})
	}
}

func TestWhatCountsAsBreaking(t *testing.T) {
	const document = `
openapi: 3.0.3
info: {title: Example, version: "1"}
paths:
  /clients:
    get:
      operationId: list_clients
      parameters:
        - {name: limit, in: query, required: false, schema: {type: integer, maximum: 100}}
      responses:
        "200":
          description: The clients.
          content:
            application/json:
              schema:
                type: object
                properties:
                  count: {type: integer}
                  state: {type: string, enum: [up, down]}
`
	for _, c := range []struct {
		name, old, new string
		breaking       bool
	}{
		{"route renamed", "/clients:", "/devices:", true},
		{"operation renamed", "list_clients", "get_clients", true},
		{"parameter renamed", "name: limit", "name: size", true},
		{"parameter required", "required: false", "required: true", true},
		{"limit lowered", "maximum: 100", "maximum: 10", true},
		{"optional field renamed", "count:", "total:", true},
		{"field of another type", "count: {type: integer}", "count: {type: string}", true},
		{"limit raised", "maximum: 100", "maximum: 1000", false},
		{"field added", "count: {", "age: {type: integer}\n                  count: {", false},
		{"enum value added to a response", "[up, down]", "[up, down, draining]", false},
		{"description rewritten", "The clients.", "All clients.", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := breakingChanges(t, []byte(document), []byte(strings.Replace(document, c.old, c.new, 1)))
			if (len(got) > 0) != c.breaking {
				t.Errorf("got %q, want breaking = %v", got, c.breaking)
			}
		})
	}
}
