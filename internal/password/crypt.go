package password

import (
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
)

// crypt is a format of crypt(3), such as SHA-256 ($5$) or SHA-512 ($6$).
type crypt struct {
	digest string
	order  []int // the order in which the digest's bytes are encoded, least significant first within each group of three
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
	// maxCrypt is the maximum password length in bytes. The cost grows with the square of the length.
	maxCrypt = 512
)

// check checks a password against what follows $5$ or $6$: [rounds=N$]SALT$HASH.
func (k crypt) check(text string, given []byte) (bool, error) {
	rounds := 5000
	if number, rest, ok := strings.Cut(strings.TrimPrefix(text, "rounds="), "$"); ok && strings.HasPrefix(text, "rounds=") {
		n, err := strconv.Atoi(number)
		if err != nil || !within(n, 1, maxRounds) {
			return false, fmt.Errorf("the stored password has an unsupported number of rounds: %.20s", number)
		}
		rounds, text = max(n, 1000), rest
	}
	salt, want, ok := strings.Cut(text, "$")
	if !ok || len(want) != k.textLength() {
		return false, errCryptLength
	}
	if len(given) > maxCrypt {
		return false, nil
	}
	return same(want, k.text(k.sum(given, []byte(salt[:min(len(salt), 16)]), rounds))), nil
}

var errCryptLength = errors.New("the stored password does not end with a complete hash; the column may be too narrow")

func (k crypt) textLength() int { return (len(k.order)*8 + 5) / 6 }

// md5Crypt is the format of crypt(3) for MD5 ($1$).
var md5Crypt = crypt{"md5", []int{12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11}}

// checkMD5Crypt checks a password against what follows $1$: SALT$HASH.
func checkMD5Crypt(text string, given []byte) (bool, error) {
	saltText, want, ok := strings.Cut(text, "$")
	if !ok || len(want) != md5Crypt.textLength() {
		return false, errCryptLength
	}
	if len(given) > maxCrypt {
		return false, nil
	}
	salt := []byte(saltText[:min(len(saltText), 8)])
	parts := [][]byte{given, []byte("$1$"), salt, fill(md5Crypt.hash(given, salt, given), len(given))}
	for n := len(given); n > 0; n >>= 1 {
		if n&1 != 0 {
			parts = append(parts, []byte{0})
		} else {
			parts = append(parts, given[:1])
		}
	}
	return same(want, md5Crypt.text(md5Crypt.stretch(md5Crypt.hash(parts...), given, salt, 1000))), nil
}

func (k crypt) hash(parts ...[]byte) []byte { return sumOf(digests[k.digest](), parts) }

// sum computes the digest as the SHA-crypt specification defines it.
func (k crypt) sum(given, salt []byte, rounds int) []byte {
	of := k.hash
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
	return k.stretch(c, p, s, rounds)
}

// stretch runs the rounds that MD5-crypt and SHA-crypt share, on the digest c with the password p and the salt s.
func (k crypt) stretch(c, p, s []byte, rounds int) []byte {
	var parts [][]byte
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
		c = k.hash(parts...)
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
