// Package digest holds hashes that are the same on every node, and sums of them by which two nodes see whether they
// have the same.
package digest

// Mix makes sums of similar hashes differ.
func Mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Text is the hash of a text.
func Text(s string) uint64 {
	h := uint64(14695981039346656037) // FNV-1a
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return Mix(h)
}

// Set stands for a set of texts. Equal ones are taken for equal sets.
type Set struct {
	Count int
	Sum   uint64 // of the hashes
}

// Change notes that s has come into the set, or has left it.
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
