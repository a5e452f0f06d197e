package password

import (
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
)

// crypt is the form of crypt(3) for SHA-256 ($5$) and SHA-512 ($6$).
type crypt struct {
	digest string
	order  []int // of the bytes of the digest in the text, the last of each three first
}

var crypts = map[string]crypt{
	"5": {"sha256", []int{20, 10, 0, 11, 1, 21, 2, 22, 12, 23, 13, 3, 14, 4, 24, 5, 25, 15, 26, 16, 6, 17, 7, 27, 8, 28, 18, 29, 19, 9, 30, 31}},
	"6": {"sha512", []int{
		42, 21, 0, 1, 43, 22, 23, 2, 44, 45, 24, 3, 4, 46, 25, 26, 5, 47, 48, 27, 6, 7, 49, 28, 29, 8, 50, 51, 30, 9, 10, 52, 31, 32, 11, 53,
		54, 33, 12, 13, 55, 34, 35, 14, 56, 57, 36, 15, 16, 58, 37, 38, 17, 59, 60, 39, 18, 19, 61, 40, 41, 20, 62, 63,
	}},
}

const (
	cryptLetters = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	// maxCrypt bounds the password, bytes: the work grows with the square of its length.
	maxCrypt = 512
)

// check compares with a text behind $5$ or $6$: [rounds=N$]SALT$HASH.
func (k crypt) check(text string, given []byte) (bool, error) {
	rounds := 5000
	if number, rest, ok := strings.Cut(strings.TrimPrefix(text, "rounds="), "$"); ok && strings.HasPrefix(text, "rounds=") {
		n, err := strconv.Atoi(number)
		if err != nil || !within(n, 1, maxRounds) {
			return false, fmt.Errorf("the stored password has a number of rounds that is not taken: %.20s", number)
		}
		rounds, text = max(n, 1000), rest
	}
	salt, want, ok := strings.Cut(text, "$")
	if !ok {
		return false, errors.New("the stored password has no hash")
	}
	if len(given) > maxCrypt {
		return false, nil
	}
	return same(want, k.text(k.sum(given, []byte(salt[:min(len(salt), 16)]), rounds))), nil
}

// sum is the digest as the description of SHA-crypt has it.
func (k crypt) sum(given, salt []byte, rounds int) []byte {
	of := func(parts ...[]byte) []byte { return sumOf(digests[k.digest](), parts) }
	b := of(given, salt, given)
	parts := [][]byte{given, salt, fill(b, len(given))}
	for n := len(given); n > 0; n >>= 1 {
		if n&1 != 0 {
			parts = append(parts, b)
		} else {
			parts = append(parts, given)
		}
	}
	c := of(parts...)
	p := fill(of(slices.Repeat(given, len(given))), len(given))
	s := fill(of(slices.Repeat(salt, 16+int(c[0]))), len(salt))
	for i := range rounds {
		parts = parts[:0]
		if i&1 != 0 {
			parts = append(parts, p)
		} else {
			parts = append(parts, c)
		}
		if i%3 != 0 {
			parts = append(parts, s)
		}
		if i%7 != 0 {
			parts = append(parts, p)
		}
		if i&1 != 0 {
			parts = append(parts, c)
		} else {
			parts = append(parts, p)
		}
		c = of(parts...)
	}
	return c
}

func sumOf(h hash.Hash, parts [][]byte) []byte {
	for _, p := range parts {
		h.Write(p) // a hash never fails
	}
	return h.Sum(nil)
}

// fill repeats b up to n bytes.
func fill(b []byte, n int) []byte { return slices.Repeat(b, n/len(b)+1)[:n] }

func (k crypt) text(sum []byte) string {
	var out []byte
	for group := range slices.Chunk(k.order, 3) {
		n := 0
		for i, at := range group {
			n |= int(sum[at]) << (8 * i)
		}
		for range (len(group)*8 + 5) / 6 {
			out = append(out, cryptLetters[n&63])
			n >>= 6
		}
	}
	return string(out)
}
