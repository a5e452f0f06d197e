package password

import (
	"context"
	"crypto/pbkdf2"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/scrypt"
)

// maxMemory is the memory limit of one hash in bytes. A stored hash with a wrong parameter must not exhaust the
// broker's memory.
const maxMemory = 256 << 20

// wrappers are what Spring Security and Django put in front of a hash that describes itself anyway.
var wrappers = []struct{ prefix, rest string }{{"{bcrypt}", ""}, {"{argon2}", ""}, {"bcrypt$", ""}, {"argon2$", "$"}}

// isTagged reports whether a stored password names its own format. A hexadecimal digest has neither character.
func isTagged(stored string) bool { return strings.ContainsAny(stored, "${") }

// checkTagged checks a password against a self-describing hash.
func checkTagged(ctx context.Context, stored string, given []byte) (bool, error) {
	done, err := acquireSlot(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	for _, w := range wrappers {
		if rest, ok := strings.CutPrefix(stored, w.prefix); ok {
			stored = w.rest + rest
		}
	}
	prefix, rest, _ := strings.Cut(stored, "$")
	switch prefix {
	case "pbkdf2_sha256":
		return checkDjango("sha256", rest, given)
	case "pbkdf2_sha1":
		return checkDjango("sha", rest, given)
	case "PBKDF2":
		return checkAuthPlug(rest, given)
	case "":
	default: // it may be a password in clear text, so the error does not quote it
		return false, errors.New("the stored password is not in a supported hash format")
	}
	switch name, rest, _ := strings.Cut(rest, "$"); {
	case name == "2" || name == "2a" || name == "2b" || name == "2y":
		return checkBcrypt(stored, given)
	case name == "1":
		return checkMD5Crypt(rest, given)
	case name == "6" && strings.HasSuffix(rest, "=="), name == "7": // the alphabet of crypt(3) has no padding
		return checkMosquitto(name, rest, given)
	case name == "5" || name == "6":
		return crypts[name].check(rest, given)
	case name == "argon2id" || name == "argon2i" || name == "scrypt" || strings.HasPrefix(name, "pbkdf2-"):
		return checkPHC(name, rest, given)
	}
	return false, fmt.Errorf("the stored password has the unsupported hash format %.3q", stored)
}

// checkPHC checks a password against what follows $NAME$ in the PHC string format: [v=19$]PARAMETERS$SALT$HASH.
func checkPHC(name, rest string, given []byte) (bool, error) {
	parts := strings.Split(rest, "$")
	if name == "argon2i" || name == "argon2id" && len(parts) > 3 { // argon2i without a version is version 16
		if parts[0] != "v=19" {
			return false, fmt.Errorf("only version 19 of %s is supported", name)
		}
		parts = parts[1:]
	}
	if len(parts) != 3 {
		return false, fmt.Errorf("the stored password is not of the form $%s$PARAMETERS$SALT$HASH", name)
	}
	with, err := decodeBase64(parts[1])
	if err != nil {
		return false, fmt.Errorf("salt of %s: %w", name, err)
	}
	want, err := decodeHash(parts[2])
	if err != nil {
		return false, err
	}
	p := parameters(parts[0])
	digest := digests[strings.TrimPrefix(name, "pbkdf2-")]
	var sum []byte
	switch {
	case strings.HasPrefix(name, "argon2") && within(p["m"], 8, maxMemory>>10) && within(p["t"], 1, 1000) && within(p["p"], 1, 64):
		derive := argon2.IDKey
		if name == "argon2i" {
			derive = argon2.Key
		}
		sum = derive(given, with, uint32(p["t"]), uint32(p["m"]), uint8(p["p"]), uint32(len(want)))
	case name == "scrypt" && within(p["ln"], 1, 24) && within(p["r"], 1, 64) && within(p["p"], 1, 64) && 128*p["r"]<<p["ln"] <= maxMemory:
		sum, err = scrypt.Key(given, with, 1<<p["ln"], p["r"], p["p"], len(want))
	case strings.HasPrefix(name, "pbkdf2-") && digest != nil && within(p["i"], 1, maxRounds):
		sum, err = pbkdf2.Key(digest, string(given), with, p["i"], len(want))
	default:
		return false, fmt.Errorf("the stored password has unsupported parameters: $%s$%s", name, parts[0])
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", name, err)
	}
	return same(string(want), string(sum)), nil
}

func within(n, low, high int) bool { return n >= low && n <= high }

// parameters reads m=65536,t=3,p=4. One number alone is i, as passlib writes the rounds of PBKDF2.
func parameters(text string) map[string]int {
	p := map[string]int{}
	for pair := range strings.SplitSeq(text, ",") {
		name, value, named := strings.Cut(pair, "=")
		if !named {
			name, value = "i", pair
		}
		if n, err := strconv.Atoi(value); err == nil {
			p[name] = n
		}
	}
	return p
}

// decodeBase64 accepts text with or without padding, and passlib's dot in place of the plus sign.
func decodeBase64(text string) ([]byte, error) {
	return base64.RawStdEncoding.DecodeString(strings.ReplaceAll(strings.TrimRight(text, "="), ".", "+"))
}

// decodeHash decodes a derived key. A short one would match too many passwords.
func decodeHash(text string) ([]byte, error) {
	sum, err := decodeBase64(text)
	if err != nil || !within(len(sum), 16, 1024) {
		return nil, errors.New("the stored password does not end with a hash of 16 to 1024 bytes in base64; the column may be too narrow")
	}
	return sum, nil
}
