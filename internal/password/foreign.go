package password

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// derivedKey is a PBKDF2 hash in the layout ITERATIONS$SALT$HASH. The formats that use it differ in how they encode
// the salt.
type derivedKey struct {
	rounds int
	salt   string
	want   []byte
}

func parseDerivedKey(text string) (k derivedKey, err error) {
	parts := strings.Split(text, "$")
	if len(parts) != 3 {
		return k, errors.New("the stored PBKDF2 password does not end with ITERATIONS$SALT$HASH")
	}
	if k.rounds, err = strconv.Atoi(parts[0]); err != nil || !within(k.rounds, 1, maxRounds) {
		return k, fmt.Errorf("the stored PBKDF2 password does not have 1 to %d iterations", maxRounds)
	}
	k.salt = parts[1]
	k.want, err = decodeHash(parts[2])
	return k, err
}

func (k derivedKey) matches(digest string, salt, given []byte) (bool, error) {
	return Hash{"pbkdf2-" + digest, salt, k.want, k.rounds}.matches(given)
}

// checkDjango checks a password against what follows Django's pbkdf2_sha256$. The salt is used as it is written.
func checkDjango(digest, text string, given []byte) (bool, error) {
	k, err := parseDerivedKey(text)
	if err != nil {
		return false, err
	}
	return k.matches(digest, []byte(k.salt), given)
}

// checkAuthPlug checks a password against what follows PBKDF2$: DIGEST$ITERATIONS$SALT$HASH. The authentication
// plugins for mosquitto that write this format use the salt either as written or decoded from base64, and the hash
// does not say which.
func checkAuthPlug(text string, given []byte) (bool, error) {
	digest, text, _ := strings.Cut(text, "$")
	if digest == "sha1" {
		digest = "sha"
	}
	if digests[digest] == nil {
		return false, fmt.Errorf("the stored PBKDF2 password has the unsupported digest %.10q", digest)
	}
	k, err := parseDerivedKey(text)
	if err != nil {
		return false, err
	}
	if salt, err := decodeBase64(k.salt); err == nil {
		if right, err := k.matches(digest, salt, given); right || err != nil {
			return right, err
		}
	}
	return k.matches(digest, []byte(k.salt), given)
}

// checkMosquitto checks a password against what mosquitto_passwd writes after $6$ (SALT$HASH, one round of SHA-512)
// or $7$ (PBKDF2 with SHA-512).
func checkMosquitto(version, text string, given []byte) (bool, error) {
	if version == "6" {
		text = "1$" + text
	}
	k, err := parseDerivedKey(text)
	if err != nil {
		return false, err
	}
	salt, err := decodeBase64(k.salt)
	if err != nil {
		return false, fmt.Errorf("salt of the stored password: %w", err)
	}
	if version == "6" {
		return Hash{Algo: "sha512-suffix", Salt: salt, Sum: k.want}.matches(given)
	}
	return k.matches("sha512", salt, given)
}
