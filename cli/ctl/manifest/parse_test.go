package manifest

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestParseErrorsNameTheLine(t *testing.T) {
	for _, c := range []struct{ name, file, want string }{
		{"empty", "# nothing\n", "f:1: the file is empty"},
		{"unknown section", "version: 1\nrule: {}\n", `f:2: unknown field "rule"`},
		{"unknown field", "rules:\n  a:\n    sql: x\n    enable: true\n", `f:4: unknown field "rules.a.enable"`},
		{"missing field", "rules:\n  a:\n    enabled: true\n", "f:2: rules.a needs the field sql"},
		{"duplicate", "rules:\n  a: {sql: x}\n  a: {sql: y}\n", "f:3: rules.a is already defined on line 2"},
		{"range", "rules:\n  a:\n    sql: x\n    dialect: 6\n", "f:4: rules.a.dialect is invalid"},
		{"newer format", "version: 2\n", "f:1: version is invalid"},
		{"comment in place of a value", "settings:\n  a.b: #\n", "f:2: settings.a.b has no value"},
		{"nested keys", "settings:\n  mqtt:\n    allow_anonymous: true\n", "f:2: settings.mqtt must be text"},
		{"reference outside the settings", "rules:\n  a:\n    sql: {env: A}\n", "f:3: rules.a.sql must be a single value"},
		{"tab", "rules:\n  a:\n    sql: x\n\tb: 1\n", "f:4: invalid YAML: indent with spaces"},
		{"indentation", "version: 1\nrules:\n  a:\n    sql: x\n  b:\n    sql: 'y'\n   enabled: true\n  c: {}\n", "f:7: invalid YAML"},
		{"Markdown", "```yaml\nversion: 1\n```\n", "f:1: invalid YAML: remove the lines with ```"},
		{"two documents", "version: 1\n---\nversion: 1\n", "f:2: the file has more than one"},
		{"Latin-1", "version: 1\n# caf\xe9\n", "f:2: the line is not valid UTF-8"},
		{"heading without a value", "rules: {}\nsinks:\n# web:\n", "f:2: sinks has no value; if it is meant to be empty, write {}"},
		{"settings without a value", "settings:\n", "f:1: settings has no value"},
		{"list without a value", "rules:\n  a:\n    sql: x\n    actions:\n", "f:4: rules.a.actions has no value; if it is meant to be empty, write []"},
		{"block without text", "access_rules: |\nrules: {}\n", "f:1: access_rules has no value"},
		{"comment in folded rules", "access_rules: >\n  {allow, {user, \"%u\"}, pubsub, [\"#\"]}.\n  %% everyone else\n  {deny, all}.\n", "f:3: access_rules: YAML joins"},
		{"comment in a folded statement", "rules:\n  a:\n    sql: >-\n      SELECT * FROM \"t/#\" -- it's all\n      WHERE x > 80\n", "f:4: rules.a.sql: YAML joins"},
		{"comment in plain lines", "rules:\n  a:\n    sql: SELECT * FROM t --\n      WHERE x\n", "f:3: rules.a.sql: YAML joins"},
		{"comment in quoted lines", "sinks:\n  a:\n    type: mysql\n    settings:\n      sql: 'DELETE FROM t -- it''s old\n        WHERE x'\n", "f:5: sinks.a.settings.sql: YAML joins"},
		{"alias of itself", "rules: &a\n  x: *a\n", `unknown field "rules.x.x"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := Parse("f", []byte(c.file)); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestHarmlessCommentsAreAccepted(t *testing.T) {
	for _, file := range []string{
		"access_rules: |\n  % first\n  {deny, all}.\n",
		"access_rules: >\n  {allow, all, pubsub, [\"%c/#\"]}.\n  {deny, all}. % last\nrules: {}\n",
		"access_rules: >\n  % a blank line follows\n\n  {deny, all}.\n",
		"rules:\n  a:\n    sql: >\n      SELECT '--' AS a\n      FROM t -- last\n    enabled: true\n",
		"rules:\n  a:\n    sql: \"SELECT 1 -- one\\nFROM t\"\n    description: >\n      a -- b\n      c\n",
	} {
		if _, err := Parse("f", []byte(file)); err != nil {
			t.Errorf("%v for:\n%s", err, file)
		}
	}
}

func TestAliasesAreLimited(t *testing.T) {
	var b strings.Builder
	b.WriteString("rules:\n  first: &a\n    sql: " + strings.Repeat("x", 1<<18) + "\n")
	for i := range 200 {
		fmt.Fprintf(&b, "  r%d: *a\n", i)
	}
	if _, err := Parse("f", []byte(b.String())); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("got %v, want an error about the size", err)
	}
}

// FuzzText checks that any exported text is read back unchanged, and that no input makes the parser panic.
func FuzzText(f *testing.F) {
	for _, text := range []string{"", "007", "null", "on", "a\nb", "a\n\n", "\na", "  a\nb", "\ta\nb", "a\n\tb \n", "a\r\nb", "#", "{a}", "${x}: y", "é😀", "a\u2028b\n", "rules: {a: {sql: x}}", "access_rules: >\n a % b\n c", "a -- b\n c"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Parse("f", []byte(text)) // either result is fine
		text = strings.ToValidUTF8(text, "")
		data, err := yaml.Marshal(plainNode(object{"rules": object{"a": object{"sql": text}}}))
		if err != nil {
			t.Fatal(err)
		}
		file, err := Parse("f", data)
		if err != nil {
			t.Fatalf("%v in:\n%s", err, data)
		}
		if got := file.root.fields["rules"].fields["a"].fields["sql"].text(); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	})
}
