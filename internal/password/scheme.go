package password

import (
	"cmp"
	"encoding/hex"
	"strings"
)

// A Scheme is the password_hash_algorithm of an authenticator of EMQX 5. The zero value is EMQX's default.
type Scheme struct {
	Name         string
	SaltPosition string // prefix, suffix or disable
	MAC          string // of PBKDF2, like Iterations
	Iterations   int
}

// Parse reads a password as EMQX stores it. The result has no Sum if the password does not fit the scheme. For the
// algorithm plain, Sum is the password itself.
func (s Scheme) Parse(stored, salt string) Hash {
	name := cmp.Or(s.Name, "sha256")
	if s.SaltPosition == "disable" && name != "pbkdf2" {
		salt = ""
	}
	h := Hash{Algo: name, Salt: []byte(salt)}
	switch {
	case name == "bcrypt", s.Name == "" && strings.HasPrefix(stored, "$2"):
		return Hash{Algo: "bcrypt", Sum: []byte(stored)}
	case name == "plain":
		cut := strings.CutPrefix
		if s.SaltPosition == "suffix" {
			cut = strings.CutSuffix
		}
		if password, salted := cut(stored, salt); salted {
			return Hash{Algo: name, Sum: []byte(password)}
		}
		return Hash{}
	case name == "pbkdf2":
		h.Algo, h.Iterations = "pbkdf2-"+s.MAC, s.Iterations
	case s.SaltPosition == "suffix":
		h.Algo += "-suffix"
	}
	sum, err := hex.DecodeString(stored)
	if err != nil {
		return Hash{}
	}
	h.Sum = sum
	return h
}
