package node

import (
	"cmp"
	"context"
	"encoding"
	"encoding/json"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var updateQueries = flag.Bool("update", false, "rewrite testdata/queries.txt")

// Nodes of different releases exchange these queries during a rolling upgrade, so a line may be added to the file, but
// must not be changed. Remove one only when the release featurelevel.MinRelease does not read it.
func TestQueriesKeepTheirWireFormat(t *testing.T) {
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data")})
	n, err := Start(t.Context(), Options{Settings: settings, Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, n.Close(context.Background())) }()
	var got []string
	for name, q := range n.Services().Cluster.Queries {
		got = slices.Concat(got, jsonShape(name+" args", q.Args), jsonShape(name+" result", q.Result))
	}
	slices.Sort(got)

	const file = "testdata/queries.txt"
	text, err := os.ReadFile(file)
	testkit.Must(t, err)
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	for _, line := range recorded {
		if !slices.Contains(got, line) {
			t.Errorf("older nodes rely on %q, which is gone; to rename a field, give it a JSON tag with its old name", line)
		}
	}
	if *updateQueries && !t.Failed() {
		testkit.Must(t, os.WriteFile(file, []byte(strings.Join(got, "\n")+"\n"), 0o644))
		return
	}
	for _, line := range got {
		if !slices.Contains(recorded, line) {
			t.Errorf("%q is not recorded; check that older nodes can do without it, and run this test with -update", line)
		}
	}
}

// jsonShape returns the path and the type of each value in the JSON encoding of t.
func jsonShape(path string, t reflect.Type) (lines []string) {
	leaf := func(kind string) []string { return []string{path + " " + kind} }
	switch p := reflect.PointerTo(t); {
	case t.Kind() == reflect.Pointer:
		return jsonShape(path, t.Elem())
	case p.Implements(reflect.TypeFor[json.Marshaler]()), p.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return leaf(t.Name()) // it has its own encoding
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return leaf("base64")
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		return jsonShape(path+"[]", t.Elem())
	case t.Kind() == reflect.Map:
		return jsonShape(path+"{}", t.Elem())
	case t.Kind() != reflect.Struct:
		return leaf(t.Kind().String())
	case t.NumField() == 0:
		return leaf("empty")
	}
	for f := range t.Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case f.Anonymous && name == "":
			lines = append(lines, jsonShape(path, f.Type)...)
		case f.IsExported() && name != "-":
			lines = append(lines, jsonShape(path+"."+cmp.Or(name, f.Name), f.Type)...)
		}
	}
	return lines
}
