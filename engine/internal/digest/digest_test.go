package digest

import (
	"math/big"
	"strconv"
	"testing"
)

// The values are told between nodes of different versions, so they never change.
func TestText(t *testing.T) {
	for text, want := range map[string]uint64{"": 0xf52a15e9a9b5e89b, "a/b": 0x7a90cb644b87bd2d} {
		if got := Text(text); got != want {
			t.Errorf("%q: got %#x, want %#x", text, got, want)
		}
	}
}

func TestSet(t *testing.T) {
	var a, b Set
	for _, s := range []string{"a", "b", "c"} {
		a.Change(s, true)
	}
	a.Change("b", false)
	b.Change("c", true)
	if a == b {
		t.Error("different sets are equal")
	}
	b.Change("a", true)
	if a != b {
		t.Errorf("%+v and %+v are the same set", a, b)
	}
}

func TestPartsFindTheMemberThatDiffers(t *testing.T) {
	var a, b Parts
	for i := range 100 {
		a.Change(strconv.Itoa(i), true)
		b.Change(strconv.Itoa(i), true)
	}
	b.Change("7", false)
	for n, parts := range map[int]int{0: 1, 1: 1, 3: 4, 64: 64, 65: 128, 1 << 20: MaxParts} {
		if got := PartCount(n); got != parts {
			t.Errorf("PartCount(%d) = %d, want %d", n, got, parts)
		}
		differing := Selection{parts, new(big.Int)}
		for i := range parts {
			if a.Sum(i, parts) != b.Sum(i, parts) {
				differing.Bits.SetBit(differing.Bits, i, 1)
			}
		}
		if only := differing.Bits.BitLen()-1 == int(differing.Bits.TrailingZeroBits()); !only || !differing.Has("7") {
			t.Errorf("%d parts: %x differ, want only the part of the missing member", parts, differing.Bits)
		}
	}
}
