//go:build integration

package authjwt

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// openssl runs the command in dir, and gives what it prints.
func openssl(t *testing.T, dir, input string, args ...string) []byte {
	t.Helper()
	c := exec.CommandContext(t.Context(), testkit.Program(t, "openssl"), args...)
	c.Dir, c.Stdin = dir, strings.NewReader(input)
	var complaint strings.Builder
	c.Stderr = &complaint
	out, err := c.Output()
	if err != nil {
		t.Fatalf("openssl %q: %v\n%s", args, err, complaint.String())
	}
	return out
}

// TestManual makes a token as the manual does, and logs in with it.
func TestManual(t *testing.T) {
	testkit.Program(t, "openssl")
	samples := plugintest.ManualPage(t, "auth-jwt.md", "Example")
	const secret = "a8b1f3c07d5e4629a8b1f3c07d5e4629"
	b := plugintest.Start(t, Descriptor(), append(samples.Settings, "auth.jwt.secret="+secret, "mqtt.allow_anonymous=false")...)
	samples.Try(t, b, "secret="+secret+"\n"+samples.Typed[1])
}

// TestKeys makes the keys with openssl, and tokens of each method as libraries and as openssl make them.
func TestKeys(t *testing.T) {
	dir := t.TempDir()
	openssl(t, dir, "", "genrsa", "-out", "rsa.pem", "2048")
	for _, c := range [][2]string{{"p256", "prime256v1"}, {"p384", "secp384r1"}, {"p521", "secp521r1"}} {
		openssl(t, dir, "", "ecparam", "-genkey", "-name", c[1], "-out", c[0]+".pem") // parameters come first
	}
	openssl(t, dir, "", "genpkey", "-algorithm", "ed25519", "-out", "ed.pem")
	for _, tt := range []struct {
		key   string
		read  func([]byte) (any, error)
		algs  []string
		wrong string // is no method for such a key
	}{
		{"rsa", func(b []byte) (any, error) { return jwt.ParseRSAPrivateKeyFromPEM(b) }, []string{"RS256", "RS384", "RS512", "PS256"}, "ES256"},
		{"p256", nil, []string{"ES256"}, "ES384"},
		{"p384", nil, []string{"ES384"}, "ES256"},
		{"p521", nil, []string{"ES512"}, "RS256"},
		{"ed", func(b []byte) (any, error) { return jwt.ParseEdPrivateKeyFromPEM(b) }, []string{"EdDSA"}, "RS256"},
	} {
		t.Run(tt.key, func(t *testing.T) {
			private := openssl(t, dir, "", "pkey", "-in", tt.key+".pem")
			if tt.read == nil {
				tt.read = func(b []byte) (any, error) { return jwt.ParseECPrivateKeyFromPEM(b) }
			}
			key, err := tt.read(private)
			if err != nil {
				t.Fatal(err)
			}
			openssl(t, dir, "", "pkey", "-in", tt.key+".pem", "-pubout", "-out", tt.key+".pub")
			openssl(t, dir, "", "req", "-x509", "-new", "-key", tt.key+".pem", "-subj", "/CN=tokens", "-days", "2", "-out", tt.key+".crt")
			for _, file := range []string{".pub", ".crt"} {
				path := filepath.Join(dir, tt.key+file)
				a := plugin(t, "auth.jwt.pubkey="+path)
				for _, alg := range tt.algs {
					good := sign(t, alg, key, claims{"sub": "x"})
					if d, _ := a.Screen(ann(good)); d.Result != engine.Allow {
						t.Errorf("%s with %s: got %v, %s", alg, file, d.Result, d.Why)
					}
					other := strings.Split(sign(t, alg, key, claims{"sub": "y"}), ".")
					parts := strings.Split(good, ".")
					if d, _ := a.Screen(ann(parts[0] + "." + other[1] + "." + parts[2])); d.Result != engine.Deny {
						t.Errorf("%s, other claims: got %v", alg, d.Result)
					}
				}
				if strings.HasPrefix(tt.key, "p") { // DER
					text := part(`{"alg":"`+tt.algs[0]+`"}`) + "." + part(`{"sub":"x"}`)
					digest := map[string]string{"ES256": "-sha256", "ES384": "-sha384", "ES512": "-sha512"}[tt.algs[0]]
					if d, _ := a.Screen(ann(text + "." + part(string(openssl(t, dir, text, "dgst", digest, "-sign", tt.key+".pem"))))); d.Result != engine.Allow {
						t.Errorf("signed by openssl: got %v, %s", d.Result, d.Why)
					}
				}
				// The public key is no secret: a token that is signed with it as one is nobody's.
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				for _, secret := range []string{string(text), strings.TrimSpace(string(text)), ""} {
					if d, _ := a.Screen(ann(sign(t, "HS256", []byte(secret), claims{}))); d.Result != engine.Deny {
						t.Errorf("HS256 with a public key: got %v", d.Result)
					}
				}
				if d, _ := a.Screen(ann(part(`{"alg":"`+tt.wrong+`"}`) + "." + part(`{}`) + "." + part("x"))); d.Result != engine.Deny {
					t.Errorf("%s: got %v", tt.wrong, d.Result)
				}
			}
		})
	}
	if _, err := readPEM(openssl(t, dir, "", "pkey", "-in", "rsa.pem")); err == nil {
		t.Error("a private key was taken")
	}
}
