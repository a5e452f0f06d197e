package topic

import (
	"fmt"
	"slices"
	"testing"
)

func TestNamesRange(t *testing.T) {
	var names Names[entry, *entry]
	all := []string{"$SYS", "$SYS!", "$SYS/a", "$SYS/b/c", "a", "b/"}
	for i := range 200 {
		all = append(all, fmt.Sprintf("m/%03d", i))
	}
	slices.Sort(all)
	for _, name := range all {
		names.Set(name, newEntry(name))
	}
	for _, r := range [][2]string{{"", ""}, {"", "$"}, {"%", ""}, {"$SYS/", "$SYS0"}, {"m/1", "m/2"}, {"z", ""}, {"b", "b"}} {
		var want []string
		for _, name := range all {
			if name >= r[0] && (r[1] == "" || name < r[1]) {
				want = append(want, name)
			}
		}
		for _, page := range [][2]int{{0, 1000}, {0, 1}, {1, 3}, {99, 50}, {5000, 10}, {0, 0}} {
			rows, total := names.Range(r[0], r[1], page[0], page[1], nil)
			var got []string
			for _, e := range rows {
				got = append(got, e.Key())
			}
			from := min(page[0], len(want))
			if w := want[from:min(from+page[1], len(want))]; total != len(want) || !slices.Equal(got, w) {
				t.Errorf("from %q to %q, page %v: got %q of %d, want %q of %d", r[0], r[1], page, got, total, w, len(want))
			}
		}
	}
}
