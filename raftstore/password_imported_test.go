package raftstore

import (
	"bytes"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/lacewing-mqtt/lacewing/internal/password"
)

const argonOfSecret = "$argon2id$v=19$m=1024,t=2,p=1$c29tZXNhbHQ$L+Zv6RUcZHNM8MRv8NxKmDbA+W2z7wbsR1KkBvCYVuU"

func TestForeignHashes(t *testing.T) {
	s, ctx := open(t, Options{}), t.Context()
	salt, salted := []byte("salt"), []byte("saltsecret")
	m, s1, s256, s512 := md5.Sum(salted), sha1.Sum(salted), sha256.Sum256(salted), sha512.Sum512(salted)
	suffix := sha512.Sum512([]byte("secretsalt"))
	derived, _ := pbkdf2.Key(sha512.New, "secret", salt, 2000, 64)
	crypted, _ := bcrypt.GenerateFromPassword([]byte("secret"), 4)
	for _, tc := range []struct {
		algo   string
		sum    []byte
		costly bool
		rounds int // of SCRAM after a renewal; 0: there is none
	}{
		{"plain", []byte("secret"), false, 4096}, {"md5", m[:], false, 4096}, {"sha", s1[:], false, 4096},
		{"sha256", s256[:], false, 4096}, {"sha512", s512[:], false, 4096}, {"sha512-suffix", suffix[:], false, 4096},
		{"pbkdf2-sha512", derived, true, 6000}, {"bcrypt", crypted, true, 0}, {"argon2id", []byte(argonOfSecret), true, 0},
	} {
		t.Run(tc.algo, func(t *testing.T) {
			old, err := ForeignCredential("k", tc.algo, Foreign{tc.algo, salt, tc.sum, 2000})
			if err := errors.Join(err, s.PutCredential(ctx, old, IfAbsent)); err != nil {
				t.Fatal(err)
			}
			fits := func(c Credential) bool { return c.Check("secret") && !c.Check("Secret") && c.Costly() == tc.costly }
			if !fits(old) || !CheckPassword(old.Hash, "secret") || old.Renewable() != (tc.rounds > 0) {
				t.Fatalf("as it has come: %+v", old)
			}
			if tc.rounds == 0 {
				return
			}
			err = s.RenewCredential(ctx, old, "secret")
			c, _ := s.View().Credential("k", tc.algo)
			if err != nil || !fits(c) || c.Renewable() || c.Scram.Iterations != tc.rounds || (c.Hash == old.Hash) != tc.costly {
				t.Errorf("renewed: %+v, %v", c, err)
			}
			if exported, err := ParseCredential("k", tc.algo, c.HashText()); err != nil || !reflect.DeepEqual(exported, c) {
				t.Errorf("exported and imported again: got %+v, %v; want %+v", exported, err, c)
			}
			if c.Scram = (&Scram{Iterations: 1}); !fits(c) {
				t.Error("a plain login is checked against the SCRAM verifier")
			}
			changed, err := NewCredential("k", tc.algo, "sha256", "newer")
			if err := errors.Join(err, s.PutCredential(ctx, changed, IfPresent)); err != nil {
				t.Fatal(err)
			}
			if err := s.RenewCredential(ctx, old, "secret"); !errors.Is(err, ErrNotFound) {
				t.Errorf("renewal of one that has changed: got %v, want %v", err, ErrNotFound)
			}
		})
	}
}

func TestForeignBounds(t *testing.T) {
	argon := func(old, with string) Foreign {
		return Foreign{Algo: "argon2id", Sum: []byte(strings.Replace(argonOfSecret, old, with, 1))}
	}
	for _, f := range []Foreign{
		{}, {Algo: "md5"}, {Algo: "pbkdf2-sha512", Iterations: 1}, {Algo: "pbkdf2-sha512", Sum: make([]byte, 64), Iterations: 1 << 30},
		{Algo: "bcrypt", Sum: []byte("$2a$31$" + strings.Repeat("a", 53))},
		argon("m=1024", "m=4000000"), argon("t=2", "t=0"), argon("t=2", "t=9999999"), argon("p=1", "p=0"),
	} {
		if _, err := f.Hash(); !errors.Is(err, ErrInvalid) || password.Hash(f).Check("secret") {
			t.Errorf("%s %q: got %v, want %v", f.Algo, f.Sum, err, ErrInvalid)
		}
	}
}

func TestImportedSetupInABackup(t *testing.T) {
	from, to := open(t, Options{}), open(t, Options{})
	want := Setup{Settings: map[string]string{"a": "b"}, Files: map[string][]byte{"k": []byte("key")}, Rules: "r"}
	var file bytes.Buffer
	if err := errors.Join(from.PutSetup(t.Context(), want), from.Backup(&file), to.Restore(&file)); err != nil {
		t.Fatal(err)
	}
	if got, err := to.Setup(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
