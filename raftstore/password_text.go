package raftstore

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/password"
)

// textPrefix starts the text form of a native credential:
//
//	$lacewing$algo$salt$digest[$iterations$storedKey$serverKey]
//
// Binary fields are in hexadecimal. The last three are the SCRAM verifier. An imported hash has this form only if it has a verifier, and
// its digest is then its stored form.
const textPrefix = "$lacewing$"

// Algorithm returns the name of the hash that the password is checked against.
func (c Credential) Algorithm() string {
	if c.Algo == algoForeign {
		return c.Hash.foreign().Algo
	}
	return c.Algo
}

// HashText returns the hash with its salt and parameters, in a form that [ParseCredential] reads.
func (c Credential) HashText() string {
	digest := string(c.Hash)
	if c.Algo == algoForeign {
		switch f := c.Hash.foreign(); {
		case f.Algo == "bcrypt" || f.Algo == "argon2id":
			return string(f.Sum)
		case c.Scram == nil:
			return digest
		}
		digest = hex.EncodeToString([]byte(digest))
	}
	text := fmt.Sprintf("%s%s$%x$%s", textPrefix, c.Algo, c.Salt, digest)
	if s := c.Scram; s != nil {
		text += fmt.Sprintf("$%d$%x$%x", s.Iterations, s.StoredKey, s.ServerKey)
	}
	return text
}

// ParseCredential returns the credential for a hash that names its own algorithm: the result of HashText, bcrypt,
// Argon2id, or an entry of Mosquitto's password file. Its error wraps [ErrInvalid] and does not quote the text, which may
// be a misplaced password.
func ParseCredential(kind, id, text string) (Credential, error) {
	var f Foreign
	parts := strings.Split(text, "$")
	switch {
	case strings.HasPrefix(text, textPrefix):
		if c, ok := parseNative(parts[2:]); ok {
			c.Kind, c.ID = kind, id
			return c, nil
		}
	case Hash(text).IsForeign():
		f = Foreign(Hash(text).foreign())
	case strings.HasPrefix(text, "$2") && len(text) == bcryptLength:
		f = Foreign{Algo: "bcrypt", Sum: []byte(text)}
	case strings.HasPrefix(text, "$argon2id$"):
		f = Foreign{Algo: "argon2id", Sum: []byte(text)}
	case strings.HasPrefix(text, "$6$") && len(parts) == 4:
		f = Foreign{Algo: "sha512-suffix", Salt: fromBase64(parts[2]), Sum: fromBase64(parts[3])}
	case strings.HasPrefix(text, "$7$") && len(parts) == 5:
		f = Foreign{Algo: "pbkdf2-sha512", Salt: fromBase64(parts[3]), Sum: fromBase64(parts[4])}
		f.Iterations, _ = strconv.Atoi(parts[2]) // 0 is invalid
	}
	if c, err := ForeignCredential(kind, id, f); err == nil && password.Hash(f).Valid() && (len(f.Salt) > 0 || !strings.HasPrefix(text, "$6$") && !strings.HasPrefix(text, "$7$")) {
		return c, nil
	}
	return Credential{}, invalid("the password hash is malformed, too expensive to check, or of an unsupported type")
}

const bcryptLength = 60

// fromBase64 returns nil for invalid text.
func fromBase64(text string) []byte {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil
	}
	return b
}

// parseNative reads the fields that follow textPrefix.
func parseNative(fields []string) (c Credential, ok bool) {
	if len(fields) != 3 && len(fields) != 6 {
		return c, false
	}
	ok = true
	decode := func(text string) []byte {
		b, err := hex.DecodeString(text)
		ok = ok && err == nil
		return b
	}
	c = Credential{Algo: fields[0], Salt: decode(fields[1]), Hash: Hash(hex.EncodeToString(decode(fields[2])))}
	if len(fields) == 6 {
		s := &Scram{StoredKey: decode(fields[4]), ServerKey: decode(fields[5])}
		s.Iterations, _ = strconv.Atoi(fields[3]) // 0 is invalid
		ok = ok && s.Iterations >= ScramIterations && s.Iterations <= password.MaxIterations && len(s.StoredKey) == sha256.Size && len(s.ServerKey) == sha256.Size
		c.Scram = s
	}
	ok = ok && len(c.Salt) > 0 && len(c.Salt) <= password.MaxSum
	switch c.Algo {
	case algoScram:
		return c, ok && c.Scram != nil && string(c.Hash) == hex.EncodeToString(c.Scram.StoredKey)
	case algoForeign:
		f := Hash(decode(fields[2])).foreign()
		var err error
		c.Hash, err = Foreign(f).Hash()
		return c, ok && err == nil && c.Scram != nil && f.AtMost(password.MaxIterations)
	}
	sample, known := c.digest("")
	return c, ok && known && len(sample) == len(c.Hash)
}
