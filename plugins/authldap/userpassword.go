package authldap

import (
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"strings"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
)

// schemes are those with a digest of the password, and a salt behind both where the name says
// so.
var schemes = map[string]struct {
	digest func() hash.Hash
	salted bool
}{
	"MD5": {md5.New, false}, "SMD5": {md5.New, true}, "SHA": {sha1.New, false}, "SSHA": {sha1.New, true},
	"SHA256": {sha256.New, false}, "SSHA256": {sha256.New, true}, "SHA384": {sha512.New384, false}, "SSHA384": {sha512.New384, true},
	"SHA512": {sha512.New, false}, "SSHA512": {sha512.New, true},
}

// tagged are the schemes whose values say how they were made, with what is put in front.
var tagged = map[string]string{"CRYPT": "", "ARGON2": "", "PBKDF2": "$pbkdf2-sha$", "PBKDF2-SHA1": "$pbkdf2-sha$", "PBKDF2-SHA256": "$pbkdf2-sha256$", "PBKDF2-SHA512": "$pbkdf2-sha512$"}

var selfTold, _ = password.ParseForm("bcrypt") // which takes the others too

// matches compares a password with a value of userPassword: {SCHEME} and what that makes of it.
func matches(ctx context.Context, stored string, given []byte) (bool, error) {
	scheme, value, ok := strings.Cut(strings.TrimPrefix(stored, "{"), "}")
	if !ok || !strings.HasPrefix(stored, "{") {
		return false, errors.New("it is in clear text, which auth.ldap.method = bind alone takes")
	}
	scheme = strings.ToUpper(scheme)
	if begin, ok := tagged[scheme]; ok {
		if begin+value == "" || (begin + value)[0] != '$' {
			return false, fmt.Errorf("{%s} has a form that is not taken", scheme)
		}
		right, err := selfTold.Check(ctx, begin+value, nil, given)
		if err != nil {
			return false, fmt.Errorf("{%s}: %w", scheme, err)
		}
		return right, nil
	}
	s, ok := schemes[scheme]
	if !ok {
		return false, fmt.Errorf("{%.20s} is not taken", scheme)
	}
	sum, err := base64.StdEncoding.DecodeString(value)
	h := s.digest()
	if err != nil || len(sum) < h.Size() || !s.salted && len(sum) > h.Size() {
		return false, fmt.Errorf("{%s} has no such digest behind it", scheme)
	}
	h.Write(given) // a hash never fails
	h.Write(sum[h.Size():])
	return subtle.ConstantTimeCompare(h.Sum(nil), sum[:h.Size()]) == 1, nil
}
