package rules

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// The set must never rule out a topic that its filter matches.
func TestPrefixesAgreeWithFilters(t *testing.T) {
	texts := []string{""}
	for i := 0; len(texts[i]) < 5; i++ {
		for _, c := range "ab/+#" {
			texts = append(texts, texts[i]+string(c))
		}
	}
	excluded := 0
	for _, filter := range texts {
		if !topic.ValidFilter(filter) {
			continue
		}
		var p prefixSet
		p.add(filter)
		for _, name := range texts {
			if !topic.ValidName(name) || p.mayMatch(name) {
				continue
			}
			excluded++
			if topic.Match(filter, name) {
				t.Fatalf("%q matches %q, but is ruled out", filter, name)
			}
		}
	}
	if excluded == 0 {
		t.Error("no topic was ruled out")
	}
}
