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

	"github.com/lacewing-mqtt/lacewing/internal/password"
)

// schemes are the schemes that store a digest of the password and the salt, followed by the salt.
var schemes = map[string]struct {
	digest func() hash.Hash
	salted bool
}{
	"MD5": {md5.New, false}, "SMD5": {md5.New, true}, "SHA": {sha1.New, false}, "SSHA": {sha1.New, true},
	"SHA256": {sha256.New, false}, "SSHA256": {sha256.New, true}, "SHA384": {sha512.New384, false}, "SSHA384": {sha512.New384, true},
	"SHA512": {sha512.New, false}, "SSHA512": {sha512.New, true},
}

// tagged maps a scheme to the prefix that turns its value into a self-describing hash.
var tagged = map[string]string{"CRYPT": "", "ARGON2": "", "PBKDF2": "$pbkdf2-sha$", "PBKDF2-SHA1": "$pbkdf2-sha$", "PBKDF2-SHA256": "$pbkdf2-sha256$", "PBKDF2-SHA512": "$pbkdf2-sha512$"}

var selfDescribing, _ = password.ParseForm("bcrypt") // accepts every self-describing hash

// checkUserPassword compares a password with a value of userPassword, which has the form {SCHEME}hash.
func checkUserPassword(ctx context.Context, stored string, given []byte) (bool, error) {
	scheme, value, ok := strings.Cut(strings.TrimPrefix(stored, "{"), "}")
	if !ok || !strings.HasPrefix(stored, "{") {
		return false, errors.New("a clear-text password needs auth.ldap.method = bind")
	}
	scheme = strings.ToUpper(scheme)
	if begin, ok := tagged[scheme]; ok {
		if begin+value == "" || (begin + value)[0] != '$' {
			return false, fmt.Errorf("this kind of {%s} hash is not supported: use auth.ldap.method = bind", scheme)
		}
		right, err := selfDescribing.Check(ctx, begin+value, nil, given)
		if err != nil {
			return false, fmt.Errorf("{%s}: %w", scheme, err)
		}
		return right, nil
	}
	s, ok := schemes[scheme]
	if !ok {
		return false, fmt.Errorf("the scheme {%.20s} is not supported: use auth.ldap.method = bind", scheme)
	}
	sum, err := base64.StdEncoding.DecodeString(value)
	h := s.digest()
	if err != nil || len(sum) < h.Size() || !s.salted && len(sum) > h.Size() {
		return false, fmt.Errorf("{%s} is not followed by a digest of that kind in Base64", scheme)
	}
	h.Write(given) // a hash never fails
	h.Write(sum[h.Size():])
	return subtle.ConstantTimeCompare(h.Sum(nil), sum[:h.Size()]) == 1, nil
}
