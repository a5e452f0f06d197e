package manifest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSchemasAndValidations(t *testing.T) {
	f := newFixture(t, nil)
	path := testkit.WriteFile(t, filepath.Join(t.TempDir(), "s.json"), []byte("\uFEFF{\"requried\":\r\n[]}\r\n"))
	schemas := "schemas: {s: {type: json, file: '" + path + "'}}\n"
	file := schemas + "validations: {v: {schema: s, topics: [a/#]}}\n"
	wantText(t, f.apply(file, Options{}), "create schema s", "create validation v", `"requried" is unknown`)
	testkit.WriteFile(t, path, []byte("{}"))
	wantText(t, f.apply(file, Options{}), "update schema s")
	exported, _ := f.export()
	if out := f.apply(exported, Options{}); strings.Contains(out, "schema") || strings.Contains(out, "validation") {
		t.Errorf("the export differs: %s", out)
	}
	f.refuse("validations: {v: {schema: typo, topics: [a]}}", "schema typo is not defined")
	f.refuse("validations: {v: {schema: s, topics: [a], message_type: M}}", "no message types")
	f.refuse("schemas: {s: {type: json}}", "either definition or file")
	f.refuse(strings.Replace(schemas, "json", "protobuf", 1), "descriptor set")
	f.refuse("schemas: {s: {type: protobuf, file: ../../../plugins/rules/internal/schema/testdata/reading.pb}}\n"+
		"validations: {v: {schema: s, topics: [a], message_type: Reading}}", "another name")
	for content, want := range map[string]string{"{\"title\":\"\xb0C\"}": "UTF-8", "{\n\"a\":1,\n}": "line 3"} {
		testkit.WriteFile(t, path, []byte(content))
		f.refuse(file, want)
	}
	wantText(t, f.apply("schemas: {}\nvalidations: {}", Options{Prune: true}), "delete validation v", "delete schema s")
}
