package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestReferenceDescribesSharedKeysOnce(t *testing.T) {
	key := func(name, value string) config.Key {
		return config.Key{Name: name, Type: config.String, Default: value, Doc: "A shared description."}
	}
	table, err := config.NewTable([]config.Key{key("one.path", "a"), key("two.path", "a"), key("three.path", "b"), key("four.file", "a")})
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	if err := table.Reference(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"A shared description.",
		"| `two.` | `path` | `one.` |",
		"| `three.path` | string | `b` | at restart | See `one.path`. |", // another default
		"| `four.file` | string | `a` | at restart | See `one.path`. |",  // another name
	} {
		if n := strings.Count(page.String(), want); n != 1 {
			t.Errorf("the page has %q %d times, want once", want, n)
		}
	}
}
