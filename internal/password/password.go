// Package password checks passwords against the hashes that databases store: in the forms that the plugins' key
// password_hash names, and in self-describing formats such as bcrypt. It also checks the hashes that were
// imported from other brokers.
package password

import (
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/crypto/bcrypt"
	//lint:ignore SA1019 databases have it
	"golang.org/x/crypto/md4"
	//lint:ignore SA1019 databases have it
	"golang.org/x/crypto/ripemd160"
)

// Errors of Form.Check.
var (
	// ErrNoSalt means that the form needs a salt and the database returned none.
	ErrNoSalt = errors.New("password_hash needs a salt, but the record has none")
	// ErrSalt means that the database returned a salt that the form does not use.
	ErrSalt = errors.New("the record has a salt, but password_hash uses none")
)

var digests = map[string]func() hash.Hash{
	"md4": md4.New, "md5": md5.New, "ripemd160": ripemd160.New, "sha": sha1.New,
	"sha224": sha256.New224, "sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New,
}

// Form is a value of password_hash. The zero Form is plain.
type Form struct {
	name   string // "plain", "digest", "bcrypt", "pbkdf2"
	digest string
	salt   saltPlace
	rounds int // PBKDF2 iterations
	length int // PBKDF2 key length in bytes
}

type saltPlace uint8

const (
	saltNone saltPlace = iota
	saltBefore
	saltAfter
)

// maxRounds bounds the iterations of PBKDF2.
const maxRounds = 10_000_000

// ParseForm parses a value of password_hash. It is plain, bcrypt, pbkdf2,DIGEST,ITERATIONS,BYTES, or one of the digests
// md5, sha, sha256 and sha512. A digest or plain may be preceded or followed by "salt".
func ParseForm(text string) (Form, error) {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return r == ',' || r == ' ' || r == '\t' })
	f := Form{}
	if len(words) == 4 && words[0] == "pbkdf2" {
		var err1, err2 error
		f = Form{name: "pbkdf2", digest: words[1], salt: saltAfter}
		f.rounds, err1 = strconv.Atoi(words[2])
		f.length, err2 = strconv.Atoi(words[3])
		if digests[f.digest] == nil || err1 != nil || err2 != nil || f.rounds < 1 || f.rounds > maxRounds || f.length < 1 || f.length > 1024 {
			return f, fmt.Errorf("%q must be pbkdf2,DIGEST,ITERATIONS,BYTES, where DIGEST is md4, md5, ripemd160, sha, sha224, sha256, sha384 or sha512", text)
		}
		return f, nil
	}
	switch {
	case len(words) == 2 && words[0] == "salt":
		f.salt, words = saltBefore, words[1:]
	case len(words) == 2 && words[1] == "salt":
		f.salt, words = saltAfter, words[:1]
	}
	if len(words) == 1 {
		switch word := words[0]; word {
		case "plain":
			return f, nil
		case "bcrypt":
			f.name = "bcrypt"
			return f, nil
		case "md5", "sha", "sha256", "sha512":
			f.name, f.digest = "digest", word
			return f, nil
		}
	}
	return f, fmt.Errorf(`%q is not a password format: use plain, md5, sha, sha256, sha512 or bcrypt, a salted digest such as "salt,md5" or "md5,salt", or PBKDF2 as in "pbkdf2,sha256,1000,20"`, text)
}

// Salted reports whether the database must return a salt.
func (f Form) Salted() bool { return f.salt != saltNone && f.name != "bcrypt" }

// Check reports whether given is the password whose hash is stored. salt is nil if the database has none. A
// self-describing hash, such as $2y$... or $argon2id$..., is accepted with every form but plain, and carries its own
// salt. An error means that stored cannot be checked against any password. Expensive hashes wait for their turn until
// ctx ends.
func (f Form) Check(ctx context.Context, stored string, salt *string, given []byte) (bool, error) {
	if f.name == "" {
		return f.checkPlain(stored, salt, given)
	}
	stored = strings.Trim(stored, " \t\r\n\x00") // fixed-width columns pad, and no hash has such characters
	if isLocked(stored) {
		return false, nil
	}
	if f.name == "bcrypt" || isTagged(stored) {
		return checkTagged(ctx, stored, given)
	}
	size := f.length
	if f.name != "pbkdf2" {
		size = digests[f.digest]().Size()
	}
	want, err := hex.DecodeString(stored)
	switch {
	case err != nil || len(want) != size:
		return false, fmt.Errorf("the stored password (%d characters) is not the %d hexadecimal digits that password_hash produces", len(stored), 2*size)
	case f.Salted() && salt == nil:
		return false, ErrNoSalt
	case !f.Salted() && salt != nil && *salt != "":
		return false, ErrSalt
	}
	h := Hash{Algo: f.digest, Sum: want, Iterations: f.rounds}
	if f.Salted() {
		h.Salt = []byte(*salt)
	}
	if f.name == "pbkdf2" {
		done, err := acquireSlot(ctx)
		if err != nil {
			return false, err
		}
		defer done()
		h.Algo = "pbkdf2-" + f.digest
	} else if f.salt == saltAfter {
		h.Algo += "-suffix"
	}
	return h.matches(given)
}

func (f Form) checkPlain(stored string, salt *string, given []byte) (bool, error) {
	switch {
	case f.salt == saltNone:
		return same(stored, string(given)), nil
	case salt == nil:
		return false, ErrNoSalt
	case f.salt == saltBefore:
		return same(stored, *salt+string(given)), nil
	}
	return same(stored, string(given)+*salt), nil
}

// isLocked reports whether stored is one of the conventional marks of an account without a usable password.
func isLocked(stored string) bool { return stored == "" || stored == "*" || stored[0] == '!' }

func same[T string | []byte](a, b T) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}

// hashSlots limits the number of concurrent expensive hashes, so that they cannot occupy every CPU.
var hashSlots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

func acquireSlot(ctx context.Context) (done func(), err error) {
	select {
	case hashSlots <- struct{}{}:
		return func() { <-hashSlots }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting to check a password: %w", ctx.Err())
	}
}

func checkBcrypt(stored string, given []byte) (bool, error) {
	err := bcrypt.CompareHashAndPassword([]byte(stored), given)
	if errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		return false, nil
	}
	if err != nil {
		return false, errors.New("the stored password is not a valid bcrypt hash") // err may quote a part of it
	}
	return true, nil
}
