// Package digest provides hashes that are identical on every node, and set checksums that let two nodes check whether
// they hold the same data.
package digest

// Mix scrambles the bits of x, so that sums of similar hashes differ.
func Mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Text returns the hash of s.
func Text(s string) uint64 {
	h := uint64(14695981039346656037) // FNV-1a
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return Mix(h)
}

// Set is an order-independent checksum of a set of strings. Sets with equal checksums are assumed to be equal.
type Set struct {
	Count int
	Sum   uint64 // the sum of the members' hashes
}

// Change adds s to the set or removes it. The second argument is true to add and false to remove.
func (t *Set) Change(s string, there bool) {
	x := Text(s)
	if there {
		t.Count++
		t.Sum += x
	} else {
		t.Count--
		t.Sum -= x
	}
}
