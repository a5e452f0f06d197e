package password

import (
	"crypto/pbkdf2"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
)

// Hash is a password hash that has been taken apart. Algo says what Sum is. DIGEST stands for md5, sha, sha224,
// sha256, sha384 or sha512.
//
//	plain             the password itself
//	DIGEST            the digest of Salt followed by the password
//	DIGEST-suffix     the digest of the password followed by Salt
//	pbkdf2-DIGEST     the key derived with Salt and Iterations
//	argon2id, bcrypt  the whole encoded hash, starting with $argon2id$ or $2
type Hash struct {
	Algo       string
	Salt, Sum  []byte
	Iterations int
}

// Bounds on the cost of checking an imported hash, which anyone who knows a username can trigger.
const (
	MaxIterations  = 1_000_000
	maxBcryptCost  = 14
	maxArgonMemory = 128 << 10 // KiB
	maxArgonWork   = 1 << 20   // KiB times passes
	maxArgonLanes  = 16
	minSum, MaxSum = 16, 64 // bytes
)

// digest returns the hash function if h is a single digest, and nil otherwise.
func (h Hash) digest() func() hash.Hash { return digests[strings.TrimSuffix(h.Algo, "-suffix")] }

// pbkdf2Digest returns the hash function if h is a key derived with PBKDF2, and nil otherwise.
func (h Hash) pbkdf2Digest() func() hash.Hash {
	if name, ok := strings.CutPrefix(h.Algo, "pbkdf2-"); ok {
		return digests[name]
	}
	return nil
}

// IsDigest reports whether h is a single digest, which is cheap to check.
func (h Hash) IsDigest() bool { return h.digest() != nil }

// AtMost reports whether h is a digest, or PBKDF2 with at most that many iterations.
func (h Hash) AtMost(rounds int) bool {
	return h.IsDigest() || h.pbkdf2Digest() != nil && h.Iterations <= rounds
}

// Valid reports whether h may be imported. Nodes of all releases must agree on that, so it excludes the digests that only
// the database plugins support.
func (h Hash) Valid() bool {
	if strings.Contains(h.Algo, "md4") || strings.Contains(h.Algo, "ripemd160") {
		return false
	}
	if digest := h.pbkdf2Digest(); digest != nil {
		blocks := (len(h.Sum) + digest().Size() - 1) / digest().Size() // each block of the key takes all iterations
		return len(h.Sum) >= minSum && len(h.Sum) <= MaxSum && h.Iterations >= 1 && h.Iterations <= MaxIterations/blocks
	}
	switch h.Algo {
	case "bcrypt":
		cost, err := bcrypt.Cost(h.Sum)
		return err == nil && cost <= maxBcryptCost
	case "argon2id":
		_, ok := parseArgon(string(h.Sum))
		return ok
	}
	return h.IsDigest() && len(h.Sum) == h.digest()().Size()
}

// Check reports whether h is valid and is the hash of password.
func (h Hash) Check(password string) bool {
	if !h.Valid() {
		return false
	}
	right, _ := h.matches([]byte(password)) // after an error, right is false
	return right
}

// matches reports whether h is the hash of given. The caller has checked the algorithm and limited the cost.
func (h Hash) matches(given []byte) (bool, error) {
	switch digest := h.pbkdf2Digest(); {
	case digest != nil:
		sum, err := pbkdf2.Key(digest, string(given), h.Salt, h.Iterations, len(h.Sum))
		if err != nil {
			return false, fmt.Errorf("pbkdf2: %w", err)
		}
		return same(sum, h.Sum), nil
	case h.Algo == "bcrypt":
		return checkBcrypt(string(h.Sum), given)
	case h.Algo == "argon2id":
		a, _ := parseArgon(string(h.Sum))
		return same(argon2.IDKey(given, a.salt, a.passes, a.memory, a.lanes, uint32(len(a.sum))), a.sum), nil
	case strings.HasSuffix(h.Algo, "-suffix"):
		return same(sumOf(h.digest()(), [][]byte{given, h.Salt}), h.Sum), nil
	}
	return same(sumOf(h.digest()(), [][]byte{h.Salt, given}), h.Sum), nil
}

type argon struct {
	memory, passes uint32
	lanes          uint8
	salt, sum      []byte
}

// parseArgon reads $argon2id$v=19$m=19456,t=2,p=1$salt$sum.
func parseArgon(text string) (a argon, ok bool) {
	rest, ok := strings.CutPrefix(text, "$argon2id$v=19$")
	parts := strings.Split(rest, "$")
	if !ok || len(parts) != 3 {
		return a, false
	}
	var err1, err2, err3 error
	_, err1 = fmt.Sscanf(parts[0], "m=%d,t=%d,p=%d", &a.memory, &a.passes, &a.lanes)
	a.salt, err2 = base64.RawStdEncoding.DecodeString(strings.TrimRight(parts[1], "="))
	a.sum, err3 = base64.RawStdEncoding.DecodeString(strings.TrimRight(parts[2], "="))
	return a, errors.Join(err1, err2, err3) == nil && len(a.sum) >= minSum && len(a.sum) <= MaxSum &&
		a.lanes >= 1 && a.lanes <= maxArgonLanes && a.memory >= 8*uint32(a.lanes) && a.memory <= maxArgonMemory &&
		a.passes >= 1 && uint64(a.memory)*uint64(a.passes) <= maxArgonWork
}
