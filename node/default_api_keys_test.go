package node

import (
	"strings"
	"testing"
)

func FuzzParseBootstrapKeys(f *testing.F) {
	for _, seed := range []string{"a:hunter2", "a:hunter2:viewer\r\n\n# x\nb:c", "a:b:hunter2", "hunter2", "a:hunter2\na:x", ":hunter2"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := parseBootstrapKeys(text)
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error quotes the file: %v", err)
		}
		for _, k := range keys {
			if k.id == "" || k.secret == "" {
				t.Errorf("got the key %+v", k)
			}
		}
	})
}
