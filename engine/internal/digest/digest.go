// Package digest provides hashes that are identical on every node, and set checksums that let two nodes check whether
// they hold the same data.
package digest

import (
	"math/big"
	"math/bits"
)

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

// MaxParts is the largest number of parts into which a set is divided.
const MaxParts = 8192

// PartCount returns the smallest valid number of parts that is at least n, or MaxParts. The valid numbers are the powers of two.
func PartCount(n int) int { return min(1<<bits.Len(uint(max(n, 1)-1)), MaxParts) }

// Parts has the checksums of the parts of a set. The lower bits of a member's hash select its part. The zero value is an empty set.
type Parts struct{ sums *[MaxParts]uint64 }

// Change is like [Set.Change].
func (p *Parts) Change(s string, there bool) {
	if p.sums == nil {
		p.sums = new([MaxParts]uint64)
	}
	if x := Text(s); there {
		p.sums[x%MaxParts] += x
	} else {
		p.sums[x%MaxParts] -= x
	}
}

// Sum returns the checksum of part i if the set is divided into the given number of parts.
func (p *Parts) Sum(i, parts int) (sum uint64) {
	for ; p.sums != nil && i < MaxParts; i += parts {
		sum += p.sums[i]
	}
	return sum
}

// A Selection names some parts of a set. The zero value selects the whole set.
type Selection struct {
	Parts int      // the number of all parts
	Bits  *big.Int // bit i is set if part i is selected
}

// Has reports whether s belongs to a selected part.
func (x Selection) Has(s string) bool {
	return x.Parts == 0 || x.Bits.Bit(int(Text(s)&uint64(x.Parts-1))) == 1
}
