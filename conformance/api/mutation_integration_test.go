//go:build integration

package api

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// TestMutations proves that the comparison sees: no mutant of an answer that is
// as documented may pass for it.
func TestMutations(t *testing.T) {
	total := 0
	for _, doc := range openapi.DocumentsOfEMQ {
		t.Run(string(doc), func(t *testing.T) {
			o, tried := replayed(t, doc), 0
			for _, res := range o.results {
				if res.Failed() {
					t.Errorf("%s: the answer itself is not as documented", res.ID)
					continue
				}
				c := o.comparison(res)
				if diffs := c.answer(res.Expected, res.Got); len(diffs) > 0 {
					t.Errorf("%s: compared again: %v", res.ID, diffs)
				}
				all := mutants(c, res.Got)
				if len(all) == 0 {
					t.Errorf("%s: nothing to change", res.ID)
				}
				for _, m := range all {
					tried++
					if diffs, _ := o.Compare(res, m.answer); len(diffs) == 0 {
						t.Errorf("%s: %s: not noticed", res.ID, m.what)
					}
				}
			}
			t.Logf("%d mutants, all of which have to be noticed", tried)
			total += tried
		})
	}
	t.Logf("%d mutants tried", total)
}
