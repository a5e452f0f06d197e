package raftstore

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/password"
)

// Foreign is a password hash imported from another broker.
type Foreign password.Hash

// foreignPrefix starts the stored form of a Foreign: $foreign$algo$iterations$salt$sum.
const foreignPrefix = "$foreign$"

// Hash returns the stored form of f. A plain password is stored as a salted digest. Error: [ErrInvalid].
func (f Foreign) Hash() (Hash, error) {
	if f.Algo == "plain" {
		salt := newSalt()
		sum := sha256.Sum256(slices.Concat(salt, f.Sum))
		f = Foreign{Algo: "sha256", Salt: salt, Sum: sum[:]}
	}
	text := fmt.Sprintf("%s%s$%d$%x$%x", foreignPrefix, f.Algo, f.Iterations, f.Salt, f.Sum)
	if !password.Hash(f).Valid() || len(text) > maxName {
		return "", invalid("password hash %.20q is unsupported, malformed, or too expensive to check", f.Algo)
	}
	return Hash(text), nil
}

// IsForeign reports whether the hash was imported from another broker.
func (h Hash) IsForeign() bool { return strings.HasPrefix(string(h), foreignPrefix) }

// foreign parses h. For any other kind of hash, it returns a hash that matches no password.
func (h Hash) foreign() password.Hash {
	rest, ok := strings.CutPrefix(string(h), foreignPrefix)
	parts := strings.Split(rest, "$")
	if !ok || len(parts) != 4 {
		return password.Hash{}
	}
	iterations, err1 := strconv.Atoi(parts[1])
	salt, err2 := hex.DecodeString(parts[2])
	sum, err3 := hex.DecodeString(parts[3])
	if errors.Join(err1, err2, err3) != nil {
		return password.Hash{}
	}
	return password.Hash{Algo: parts[0], Salt: salt, Sum: sum, Iterations: iterations}
}

func equalSums(a, b []byte) bool { return subtle.ConstantTimeCompare(a, b) == 1 }

func newSalt() []byte {
	salt := make([]byte, 16)
	rand.Read(salt) // never returns an error
	return salt
}
