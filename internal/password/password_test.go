package password

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// Stored texts were made by other programs: sha*sum, Python's hashlib and crypt, openssl, the reference program of argon2.
func TestCheck(t *testing.T) {
	salt := func(s string) *string { return &s }
	const (
		bcryptText = "$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm"
		sha256Text = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
	)
	for _, tt := range []struct {
		form, stored string
		salt         *string
		password     string
	}{
		{"plain", "secret", nil, "secret"},
		{"plain", "$2y$no form", nil, "$2y$no form"},
		{"md5", "5ebe2294ecd0e0f08eab7690d2a6ee69", nil, "secret"},
		{"sha", "e5e9fa1ba31ecd1ae84f75caaa474f3a663f05f4", nil, "secret"},
		{"SHA256", sha256Text, nil, "secret"},
		{"sha256", strings.ToUpper(sha256Text), nil, "secret"},
		{"salt,sha256", sha256Text, salt("sec"), "ret"},
		{"salt sha256", sha256Text, salt("sec"), "ret"},
		{"sha256, salt", sha256Text, salt("ret"), "sec"},
		{"sha256,salt", sha256Text, salt(""), "secret"},
		{"pbkdf2,sha256,1000,20", "e786e0cbe6eee4cd03073a2c1075a80b84c518d0", salt("NaCl"), "secret"},
		{"bcrypt", bcryptText, nil, "secret"},
		{"bcrypt", strings.Replace(bcryptText, "$2b", "$2y", 1), nil, "secret"},
		{"salt,bcrypt", bcryptText, salt(bcryptText[:29]), "secret"},
		{"salt,bcrypt", bcryptText, salt(bcryptText), "secret"},
		{"sha256", bcryptText, nil, "secret"},
		{"sha256", "$argon2id$v=19$m=1024,t=2,p=1$c29tZXNhbHQ$L+Zv6RUcZHNM8MRv8NxKmDbA+W2z7wbsR1KkBvCYVuU", nil, "secret"},
		{"sha256", "$scrypt$ln=10,r=8,p=1$MDEyMzQ1Njc4OWFiY2RlZg$S7FwBvpu+z8K0PUVUagFRTUAB2dAxIZpzVHvLZir+98", nil, "secret"},
		{"sha256", "$pbkdf2-sha256$1000$MDEyMzQ1Njc4OWFiY2RlZg$tiKWHy4FAGCWE8gn6GtKhaxD2OeeAUUWXFT/p1aaNl8", nil, "secret"},
		{"sha256", "$5$0123456789abcdef$r6nzC5LUC0uVXFw52gWstJ181ms.XFW71j20yui2zG7", nil, "secret"},
		{"sha256", "$5$0123456789abcdef$aKdz8fxxSEF2.sRL0xIqHdch3EAvPX6eVmzomlrlwFC", nil, strings.Repeat("x", 100)},
		{"sha256", "$6$0123456789abcdef$8CGkKDSyVpVlVNcs5PssRw/Tb8EgfecuA6D/zsRQFumJaU.s8KgTWWc2HfgkB7h2n1qIKiJFeSyUFrwvhILXy.", nil, "secret"},
		{"sha256", "$6$0123456789abcdef$hdKQR3U1ofzUBt70lpJrj9gRNuOHUPP5vMHbJtWeAVw9d3x7kUXPRZHmXi8rquaE8P8IDbMUrlAn6yB.w0e9w1", nil, strings.Repeat("x", 100)},
		{"sha256", "$6$rounds=2000$ab$/6RHX/lhn/5ZxQuiVnxkY5tDcTr.Hm.7hTYwRhjxnUGRCRvOEw.6gxKAJXGWxuo7xz9.4d9wRfOvRvYm7A6vt.", nil, "secret"},
		// A self-describing hash ignores the salt column, so a table can migrate row by row.
		{"salt,sha256", bcryptText, nil, "secret"},
		{"salt,sha256", bcryptText, salt(""), "secret"},
		{"salt,sha256", bcryptText, salt("an old salt"), "secret"},
		{"sha256", sha256Text, salt(""), "secret"},
		// Fixed-width columns pad.
		{"sha256", sha256Text + "      ", nil, "secret"},
		{"sha256", bcryptText + "\x00\x00", nil, "secret"},
		// slappasswd, mosquitto_passwd, openssl passwd and Python's hashlib.
		{"sha256", "$argon2i$v=19$m=4096,t=3,p=1$SC2pC7EMJphHKqgiShf1uA$zHJkRiF6pvpdqBIayX1YWz23VXjIMhBS7yKsbSAsJgk", nil, "secret"},
		{"sha256", "$7$101$kdbKuYUbLYI7q8iE$7nz8mqxZuY+omfn+A5RCcCSxgYj4JGOb+8n8v0wWoSuRrKLPMwlztQNyzdhBkYANOvv646XYIeKa/o8XMwDhow==", nil, "secret"},
		{"sha256", "$6$DqMhRzxN5Uwu99T7$AuVkje3wsxAGaSQkVMrwtG8awZ4YM9XgME645ACSquy9KhoCHve4zp6BSoFBj75gz0XWpQKi/GUVjSSsMDaUTw==", nil, "secret"},
		{"sha256", "$1$abcdefgh$cHJi5PXp/ki/ktXzqlk6I1", nil, "secret"},
		{"sha256", "$1$ab$s5cdzXI1VZ8fHADCvf1uE1", nil, strings.Repeat("x", 100)},
		{"sha256", "pbkdf2_sha256$1000$NaClNaCl$a1i23k18B1jm1JWJeHm42l/CvJwqTRPjxJ2kiPtfXi0=", nil, "secret"},
		{"sha256", "pbkdf2_sha1$1000$NaClNaCl$oJtnFuuoZTGcZj74j6yNqDNT8Xg=", nil, "secret"},
		{"sha256", "PBKDF2$sha256$901$NaClNaCl$1u/YafYhuzf3u18z6sFDnk5Kt359MVJz", nil, "secret"},
		{"sha256", "PBKDF2$sha512$901$NaClNaCl$0MeaZ0ivEckg0j9yZT1BJeUJuZ3kpa1b", nil, "secret"},
		{"sha256", "{bcrypt}" + bcryptText, nil, "secret"},
		{"bcrypt", "bcrypt$" + bcryptText, nil, "secret"},
		{"sha256", "argon2$argon2id$v=19$m=1024,t=2,p=1$c29tZXNhbHQ$L+Zv6RUcZHNM8MRv8NxKmDbA+W2z7wbsR1KkBvCYVuU", nil, "secret"},
	} {
		f, err := ParseForm(tt.form)
		if err != nil {
			t.Errorf("%s: %v", tt.form, err)
			continue
		}
		if ok, err := f.Check(t.Context(), tt.stored, tt.salt, []byte(tt.password)); !ok || err != nil {
			t.Errorf("%s, %s: got %t, %v, want true", tt.form, tt.stored, ok, err)
		}
		if ok, err := f.Check(t.Context(), tt.stored, tt.salt, []byte(tt.password+"x")); ok || err != nil {
			t.Errorf("%s, %s with another password: got %t, %v, want false", tt.form, tt.stored, ok, err)
		}
	}
}

func TestRefused(t *testing.T) {
	for _, form := range []string{"", "crypt", "salt", "salt,sha256,salt", "pbkdf2", "pbkdf2,sha3,1,1", "pbkdf2,sha,0,20", "pbkdf2,sha,99999999999,20", "md5,sha"} {
		if _, err := ParseForm(form); err == nil {
			t.Errorf("%q is taken", form)
		}
	}
	some := "salt"
	for _, tt := range []struct {
		form, stored string
		salt         *string
		want         error // nil: any
	}{
		{"salt,md5", "5ebe2294ecd0e0f08eab7690d2a6ee69", nil, ErrNoSalt},
		{"md5", "5ebe2294ecd0e0f08eab7690d2a6ee69", &some, ErrSalt},
		{"sha256", "5ebe2294ecd0e0f08eab7690d2a6ee69", nil, nil},
		{"sha256", "secret", nil, nil},
		{"md5", "{noop}secret", nil, nil},
		{"md5", "$1$abcdefgh$cHJi5PXp", nil, nil},
		{"md5", "$6$DqMhRzxN5Uwu99T7$AuVkje3wsxAGaSQkVMrwtG8awZ4YM9XgME645", nil, nil},
		{"md5", "$7$101$kdbKuYUbLYI7q8iE$", nil, nil},
		{"md5", "pbkdf2_sha256$99999999999$NaCl$a1i23k18B1jm1JWJeHm42l/CvJwqTRPjxJ2kiPtfXi0=", nil, nil},
		{"md5", "PBKDF2$sha3$901$NaClNaCl$1u/YafYhuzf3u18z6sFDnk5Kt359MVJz", nil, nil},
		{"md5", "$argon2i$m=4096,t=3,p=1$SC2pC7EMJphHKqgiShf1uA$zHJkRiF6pvpdqBIayX1YWz23VXjIMhBS7yKsbSAsJgk", nil, nil},
		{"bcrypt", "secret", nil, nil},
		{"md5", "$argon2id$v=19$m=99999999,t=2,p=1$c29tc2FsdA$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc", nil, nil},
		{"md5", "$scrypt$ln=24,r=64,p=1$c29tc2FsdA$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc", nil, nil},
		{"md5", "$argon2id$$$$", nil, nil},
		{"md5", "$6$rounds=99999999999$salt$x", nil, nil},
		{"md5", "$6$salt", nil, nil},
		{"md5", "$", nil, nil},
	} {
		f, err := ParseForm(tt.form)
		if err != nil {
			t.Fatal(err)
		}
		if ok, err := f.Check(t.Context(), tt.stored, tt.salt, []byte("secret")); ok || err == nil || tt.want != nil && !errors.Is(err, tt.want) {
			t.Errorf("%s, %s: got %t, %v, want %v", tt.form, tt.stored, ok, err, tt.want)
		}
	}
}

func TestLockedAccountIsAWrongPassword(t *testing.T) {
	f, _ := ParseForm("sha256")
	for _, stored := range []string{"", " ", "*", "!", "!$1$abcdefgh$cHJi5PXp/ki/ktXzqlk6I1"} {
		for _, given := range []string{"secret", stored} {
			if ok, err := f.Check(t.Context(), stored, nil, []byte(given)); ok || err != nil {
				t.Errorf("%q with %q: got %t, %v, want false without an error", stored, given, ok, err)
			}
		}
	}
}

// Who waits to have a password checked gives up when its time is over.
func TestTurn(t *testing.T) {
	for range cap(hashSlots) {
		hashSlots <- struct{}{}
	}
	defer func() {
		for range cap(hashSlots) {
			<-hashSlots
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	f, _ := ParseForm("bcrypt")
	if ok, err := f.Check(ctx, "$2b$04$x", nil, nil); ok || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %t, %v", ok, err)
	}
}

func FuzzCheck(f *testing.F) {
	f.Add("sha256", "$scrypt$ln=1,r=1,p=1$c29tc2FsdA$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc", "salt", "secret")
	f.Add("pbkdf2,sha,1,16", "$2b$04$", "", "")
	f.Add("md5", "$1$ab$s5cdzXI1VZ8fHADCvf1uE1", "", "")
	f.Add("md5", "PBKDF2$sha256$9$NaClNaCl$1u/YafYhuzf3u18z6sFDnk5Kt359MVJz", "", "x")
	f.Add("md5", "$7$1$kdbKuYUbLYI7q8iE$7nz8mqxZuY+omfn+A5RCcCSxgYj4", "", "x")
	f.Fuzz(func(t *testing.T, form, stored, salt, given string) {
		if p, err := ParseForm(form); err == nil && p.rounds < 1000 && len(stored) < 200 && !strings.Contains(stored, "$2") {
			if ok, err := p.Check(t.Context(), stored, &salt, []byte(given)); ok && err != nil {
				t.Fatalf("true and %v", err)
			}
		}
	})
}
