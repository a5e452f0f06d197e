package raftstore

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"golang.org/x/crypto/bcrypt"
)

// cheapHashes is empty in every build of the broker. The Makefile sets it with the linker's -X flag in test binaries,
// whose hundreds of nodes would otherwise spend half of their CPU time in bcrypt.
var cheapHashes string

// DefaultPassword is the well-known password of the initial admin user.
const DefaultPassword = "public"

// LockedHash takes the place of a default password that has ended. It is a valid hash that no known password matches.
const LockedHash Hash = "$2a$04$locked................locked........................."

// passwordCost returns the bcrypt cost of a new hash. A check then takes about 50 ms. No cost can protect the default password, which
// is anybody's first guess, and which each start checks for.
func passwordCost(password string) int {
	if cheapHashes != "" || password == DefaultPassword {
		return bcrypt.MinCost
	}
	return 10
}

// HashPassword returns the salted hash of an admin user's password. bcrypt reads only 72 bytes, so it is given a digest
// of the password.
func HashPassword(password string) (Hash, error) {
	h, err := bcrypt.GenerateFromPassword(digest(password), passwordCost(password))
	if err != nil {
		return "", fmt.Errorf("hash password: %w", err)
	}
	return Hash(h), nil
}

// CheckPassword reports whether hash is the hash of password.
func CheckPassword(hash Hash, password string) bool {
	if hash.IsForeign() {
		return hash.foreign().Check(password)
	}
	return bcrypt.CompareHashAndPassword([]byte(hash), digest(password)) == nil
}

// digest returns the password's SHA-256 in base64, because bcrypt stops at a zero byte.
func digest(password string) []byte {
	sum := sha256.Sum256([]byte(password))
	return base64.StdEncoding.AppendEncode(nil, sum[:])
}

// Credential is the password hash of an MQTT client ID or username in a built-in authentication plugin.
type Credential struct {
	Kind string `json:"kind"` // the plugin: "auth_clientid", "auth_username"
	ID   string `json:"id"`
	Algo string `json:"algo"` // md5, sha or sha256; for imported credentials also algoForeign or algoScram
	Salt []byte `json:"salt"`
	Hash Hash   `json:"hash"` // lower-case hex of the digest of salt and password
	// Scram verifies the same password for SCRAM-SHA-256, with the same salt. It is nil in credentials that were
	// created without it.
	Scram *Scram `json:"scram,omitempty"`
	// Superuser exempts the clients that log in with the credential from all access rules.
	Superuser bool `json:"superuser,omitempty"`
	// Version changes when a write ends the logins that were made with the credential; see [Revocation]. The store sets it.
	Version uint32 `json:"version,omitempty"`
	// HasOlderLogins means that a password was replaced since Version changed, so a client may still be logged in with an earlier one. A
	// writer sets it, and the store clears it.
	HasOlderLogins bool `json:"older_logins,omitempty"`
}

// ScramIterations is the SCRAM iteration count, the minimum that RFC 7677 allows.
const ScramIterations = 4096

// Scram is the verifier that a SCRAM-SHA-256 server stores for a password (RFC 5802, section 3).
type Scram struct {
	Iterations int    `json:"i"`
	StoredKey  []byte `json:"stored"`
	ServerKey  []byte `json:"server"`
}

func newScram(password string, salt []byte, iterations int) (*Scram, error) {
	salted, err := pbkdf2.Key(sha256.New, Prepared(password), salt, iterations, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("hash password for SCRAM: %w", err)
	}
	key := func(name string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(name))
		return h.Sum(nil)
	}
	stored := sha256.Sum256(key("Client Key"))
	return &Scram{Iterations: iterations, StoredKey: stored[:], ServerKey: key("Server Key")}, nil
}

// NewCredential hashes a password with a new salt. algo is plain, md5, sha or sha256; plain is stored as sha256.
func NewCredential(kind, id, algo, password string) (Credential, error) {
	if algo == "plain" {
		algo = "sha256"
	}
	c := Credential{Kind: kind, ID: id, Algo: algo, Salt: newSalt()}
	var ok bool
	if c.Hash, ok = c.digest(password); !ok {
		return Credential{}, invalid("unknown password hash %q: use plain, md5, sha or sha256", algo)
	}
	var err error
	if c.Scram, err = newScram(password, c.Salt, ScramIterations); err != nil {
		return Credential{}, err
	}
	return c, nil
}

// Check reports, in constant time, whether password matches the credential.
func (c Credential) Check(password string) bool {
	if c.Algo == algoForeign || c.Algo == algoScram {
		return c.checkImported(strings.Clone(password)) // the copy keeps password from escaping to the heap on the common path
	}
	h, ok := c.digest(password)
	return ok && equalSecrets(string(h), string(c.Hash))
}

func (c Credential) digest(password string) (Hash, bool) {
	salted := append(append([]byte(nil), c.Salt...), password...)
	var sum []byte
	switch c.Algo {
	case "md5":
		s := md5.Sum(salted)
		sum = s[:]
	case "sha":
		s := sha1.Sum(salted)
		sum = s[:]
	case "sha256":
		s := sha256.Sum256(salted)
		sum = s[:]
	default:
		return "", false
	}
	return Hash(hex.EncodeToString(sum)), true
}

func equalSecrets(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}
