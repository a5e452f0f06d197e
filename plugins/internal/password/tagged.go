package password

import (
	"context"
	"crypto/pbkdf2"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/scrypt"
)

// maxMemory bounds what one comparison may take, bytes: a row with a wrong figure must not end the broker.
const maxMemory = 256 << 20

// checkTagged compares with a text that says how it was made: $NAME$PARAMETERS$SALT$HASH, or bcrypt.
func checkTagged(ctx context.Context, stored string, salt *string, given []byte) (bool, error) {
	done, err := turn(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	name, rest, _ := strings.Cut(strings.TrimPrefix(stored, "$"), "$")
	if name == "2a" || name == "2b" || name == "2y" || name == "2" || !strings.HasPrefix(stored, "$") {
		return checkBcrypt(stored, salt, given)
	}
	if k, ok := crypts[name]; ok {
		return k.check(rest, given)
	}
	parts := strings.Split(rest, "$")
	if name == "argon2id" && len(parts) > 3 {
		if parts[0] != "v=19" {
			return false, fmt.Errorf("argon2id of version %q is not known", parts[0])
		}
		parts = parts[1:]
	}
	if len(parts) != 3 {
		return false, fmt.Errorf("the stored password is not of the form $%s$PARAMETERS$SALT$HASH", name)
	}
	with, err := base64.RawStdEncoding.DecodeString(plainBase64(parts[1]))
	if err != nil {
		return false, fmt.Errorf("salt of %s: %w", name, err)
	}
	want, err := base64.RawStdEncoding.DecodeString(plainBase64(parts[2]))
	if err != nil || len(want) < 16 || len(want) > 1024 {
		return false, fmt.Errorf("hash of %s: %d bytes, %w", name, len(want), err)
	}
	p := parameters(parts[0])
	digest := digests[strings.TrimPrefix(name, "pbkdf2-")]
	var sum []byte
	switch {
	case name == "argon2id" && within(p["m"], 8, maxMemory>>10) && within(p["t"], 1, 1000) && within(p["p"], 1, 64):
		sum = argon2.IDKey(given, with, uint32(p["t"]), uint32(p["m"]), uint8(p["p"]), uint32(len(want)))
	case name == "scrypt" && within(p["ln"], 1, 24) && within(p["r"], 1, 64) && within(p["p"], 1, 64) && 128*p["r"]<<p["ln"] <= maxMemory:
		sum, err = scrypt.Key(given, with, 1<<p["ln"], p["r"], p["p"], len(want))
	case strings.HasPrefix(name, "pbkdf2-") && digest != nil && within(p["i"], 1, maxRounds):
		sum, err = pbkdf2.Key(digest, string(given), with, p["i"], len(want))
	default:
		return false, fmt.Errorf("the stored password has a form or parameters that are not taken: $%s$%s", name, parts[0])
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

// plainBase64 takes off padding, and gives passlib's dots their usual letter.
func plainBase64(text string) string {
	return strings.ReplaceAll(strings.TrimRight(text, "="), ".", "+")
}
