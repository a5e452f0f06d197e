package authjwt

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// issuer makes tokens, and has an address with its keys.
type issuer struct {
	*httptest.Server
	t      *testing.T
	set    atomic.Value // of bytes
	asked  atomic.Int32
	hangs  atomic.Bool
	resets atomic.Bool // closes connections without a response
	ended  chan struct{}
}

func newIssuer(t *testing.T) *issuer {
	i := &issuer{t: t, ended: make(chan struct{})}
	i.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.asked.Add(1)
		if i.resets.Load() {
			panic(http.ErrAbortHandler)
		}
		if i.hangs.Load() {
			select {
			case <-r.Context().Done():
			case <-i.ended:
			}
			return
		}
		if text, _ := i.set.Load().([]byte); text != nil {
			w.Write(text)
		} else {
			http.Error(w, "not yet", http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(func() {
		close(i.ended)
		i.Close()
	})
	return i
}

type jwk map[string]string

func (i *issuer) publish(keys ...jwk) {
	text, err := json.Marshal(map[string]any{"keys": keys})
	if err != nil {
		i.t.Fatal(err)
	}
	i.set.Store(text)
}

func number(n *big.Int) string { return base64.RawURLEncoding.EncodeToString(n.Bytes()) }

// newKey makes a key, and gives its row of the set.
func newKey(t *testing.T, id string) (*ecdsa.PrivateKey, jwk) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	point, err := k.PublicKey.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	enc := base64.RawURLEncoding.EncodeToString
	return k, jwk{"kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "x": enc(point[1:33]), "y": enc(point[33:])}
}

func by(t *testing.T, id string, key *ecdsa.PrivateKey) string {
	token := jwt.NewWithClaims(jwt.SigningMethodES256, claims{"sub": "x"})
	if id != "" {
		token.Header["kid"] = id
	}
	s, err := token.SignedString(key)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestKeySet has an issuer that is away at first, changes its keys, and hangs.
func TestKeySet(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := start(t, "auth.jwt.secret=secret", "auth.jwt.jwks="+i.URL, "auth.jwt.jwks.refresh_interval=1h")
	login := func(what, token string, want packet.ReasonCode) {
		t.Helper()
		if _, got := b.Login(plugintest.User("c", "ann", token)); got != want {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	one, row1 := newKey(t, "1")
	two, row2 := newKey(t, "2")
	login("there are no keys yet", by(t, "1", one), packet.ServerUnavailable)
	login("a secret needs none", hs(t, claims{}), packet.Success)

	i.publish(row1)
	testkit.Eventually(t, "the keys are fetched", func() bool {
		b.Pass(testGap)
		_, code := b.Login(plugintest.User("c", "ann", by(t, "1", one)))
		return code == packet.Success
	})
	login("without the name of the key", by(t, "", one), packet.Success)
	login("a key that is not known", by(t, "2", two), packet.NotAuthorized)
	asked := i.asked.Load()
	login("the name of another key", by(t, "1", two), packet.NotAuthorized)
	if n := i.asked.Load(); n != asked {
		t.Errorf("asked %d times more: the key is known", n-asked)
	}

	i.publish(row2)
	login("a new key right after a fetch", by(t, "2", two), packet.Success)
	login("the key that is gone", by(t, "1", one), packet.NotAuthorized)

	i.hangs.Store(true)
	b.Pass(testGap)
	asked = i.asked.Load()
	waits := make(chan packet.ReasonCode)
	go func() {
		three, _ := newKey(t, "3")
		_, code := b.Login(plugintest.User("w", "ann", by(t, "3", three)))
		waits <- code
	}()
	testkit.Eventually(t, "the issuer is asked", func() bool { return i.asked.Load() > asked })
	login("while another waits", by(t, "2", two), packet.Success)
	i.set.Store([]byte(nil)) // for the request that follows when this connection breaks
	i.hangs.Store(false)
	i.CloseClientConnections()
	if code := <-waits; code != packet.ServerUnavailable {
		t.Errorf("the issuer has not answered: got %v", code)
	}
}

// TestKeySetTLS: keys come from whose certificate is good, and from nobody else.
func TestKeySetTLS(t *testing.T) {
	t.Parallel()
	key, row := newKey(t, "1")
	text, err := json.Marshal(map[string]any{"keys": []jwk{row}})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(text) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // of handshakes that it does not like
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for setting, want := range map[string]packet.ReasonCode{
		"auth.jwt.jwks.ssl.cacertfile=" + ca: packet.Success, "auth.jwt.from=password": packet.ServerUnavailable, "auth.jwt.jwks.ssl.verify=verify_none": packet.Success,
	} {
		b := start(t, "auth.jwt.jwks="+server.URL, setting)
		if _, code := b.Login(plugintest.User("c", "ann", by(t, "1", key))); code != want {
			t.Errorf("%s: got %v, want %v", setting, code, want)
		}
		testkit.Eventually(t, "an alert names the remedies", func() bool {
			return want == packet.Success || strings.Contains(fmt.Sprint(b.Plugins.List()[0].Outages), "auth.jwt.jwks.ssl.verify = verify_none")
		})
	}
}

// TestReadSet passes over what is no key for signatures.
func TestReadSet(t *testing.T) {
	r, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	good := jwk{"kty": "RSA", "n": number(r.N), "e": "AQAB", "alg": "RS256", "kid": "r"}
	_, ec := newKey(t, "e")
	off := jwk{"kty": "EC", "crv": "P-256", "x": ec["x"], "y": ec["x"]}
	text, err := json.Marshal(map[string]any{"more": 1, "keys": []any{
		map[string]any{"kty": "RSA", "n": 5, "e": "AQAB"}, map[string]any{"kty": "RSA", "n": number(r.N), "e": "AQAB", "kid": 7}, "text", nil,
		good, ec, off, jwk{"kty": "RSA", "n": number(r.N), "e": "AQAB", "use": "enc"}, jwk{"kty": "RSA", "n": "AQAB", "e": "AQAB"},
		jwk{"kty": "oct", "k": "c2VjcmV0"}, jwk{"kty": "EC", "crv": "secp256k1", "x": ec["x"], "y": ec["y"]}, jwk{},
	}})
	if err != nil {
		t.Fatal(err)
	}
	keys, err := readSet(append([]byte("\ufeff"), text...))
	if err != nil || len(keys) != 2 || keys[0].id != "r" || keys[0].alg != "RS256" || keys[1].id != "e" || !r.PublicKey.Equal(keys[0].public) {
		t.Errorf("got %+v, %v", keys, err)
	}
	for _, text := range []string{"", "[]", "{}", `{"keys":null}`, `{"keys":{}}`, "<html>"} {
		if keys, err := readSet([]byte(text)); err == nil {
			t.Errorf("%s: got %v", text, keys)
		}
	}
}

func TestReadUntidyAndLargeKeys(t *testing.T) {
	curve := elliptic.P521().Params() // the x of its base point has a leading zero
	for name, c := range map[string]struct {
		key   jwk
		valid bool
	}{
		"short and padded":    {jwk{"kty": "EC", "crv": "P-521", "x": number(curve.Gx) + "=", "y": number(curve.Gy)}, true},
		"damaged certificate": {jwk{"kty": "EC", "crv": "P-521", "x": number(curve.Gx), "y": number(curve.Gy), "x5c": "?"}, true},
		"8192 bits":           {jwk{"kty": "RSA", "n": number(new(big.Int).Lsh(big.NewInt(1), 8191)), "e": "AQAB"}, true},
		"Ed25519 base point":  {jwk{"kty": "OKP", "crv": "Ed25519", "x": "WGZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmY"}, true},
		"Ed25519 identity":    {jwk{"kty": "OKP", "crv": "Ed25519", "x": "AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}, false},
		"short Ed25519":       {jwk{"kty": "OKP", "crv": "Ed25519", "x": "AQAB"}, false},
		"no coordinates":      {jwk{"kty": "EC", "crv": "P-256"}, false},
	} {
		text, err := json.Marshal(c.key)
		if key := readKey(text); err != nil || (key.public != nil) != c.valid {
			t.Errorf("%s: got %+v, %v", name, key, err)
		}
	}
}

func TestEmptyKeySetWithdrawsAllKeys(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	key, row := newKey(t, "1")
	other, _ := newKey(t, "2")
	i.publish(row)
	b := start(t, "auth.jwt.jwks="+i.URL+"?key=hidden")
	b.Connect(plugintest.User("c", "ann", by(t, "1", key)))
	i.set.Store([]byte(`{"keys":[]}`))
	for _, token := range []string{by(t, "2", other), by(t, "1", key)} { // the first causes a fetch
		if _, code := b.Login(plugintest.User("c", "ann", token)); code != packet.NotAuthorized {
			t.Errorf("got %v, want %v", code, packet.NotAuthorized)
		}
	}
	b.Misses("a signing key in key set " + i.URL)
}

func TestUnknownKeysCauseFewFetches(t *testing.T) {
	i := newIssuer(t)
	_, row := newKey(t, "1")
	i.publish(row)
	set, err := watchKeys(load(t), i.URL, time.Now, time.Hour)
	testkit.Must(t, err)
	defer set.stop()
	testkit.Eventually(t, "the set is fetched", func() bool { _, named := set.find("1"); return named })
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := set.awaitFetch(ctx); !errors.Is(err, context.DeadlineExceeded) || i.asked.Load() != 1 {
		t.Errorf("got %v after %d fetches, want the client to wait and no second fetch", err, i.asked.Load())
	}
}

func TestKeySetRedirectKeepsSecrets(t *testing.T) {
	key, row := newKey(t, "1")
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Referer() != "" || r.Header.Get("Authorization") != "" {
			t.Errorf("the other server got the headers %v", r.Header)
		}
		json.NewEncoder(w).Encode(map[string]any{"keys": []jwk{row}})
	}))
	defer target.Close()
	first := httptest.NewServer(http.RedirectHandler(target.URL, http.StatusFound))
	defer first.Close()
	start(t, "auth.jwt.jwks=http://ann:hidden@"+first.Listener.Addr().String()+"/?key=hidden").Connect(plugintest.User("c", "ann", by(t, "1", key)))
}

func TestBothNamesOfEd25519(t *testing.T) {
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	names := []string{"EdDSA", "Ed25519"}
	for _, inSet := range names {
		i := newIssuer(t)
		i.publish(jwk{"kty": "OKP", "crv": "Ed25519", "alg": inSet, "x": part(string(public))})
		b := start(t, "auth.jwt.jwks="+i.URL)
		for _, inToken := range names {
			signed := part(`{"alg":"`+inToken+`"}`) + "." + part(`{}`)
			if _, code := b.Login(plugintest.User("c", "ann", signed+"."+part(string(ed25519.Sign(private, []byte(signed)))))); code != packet.Success {
				t.Errorf("key for %s, token with %s: got %v", inSet, inToken, code)
			}
		}
	}
}

func FuzzReadSet(f *testing.F) {
	f.Add([]byte(`{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"},{"kty":"EC","crv":"P-256","x":"AQ","y":1}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, _ := readSet(text)
		for _, k := range keys {
			if k.public == nil {
				t.Fatalf("%q: got a key without a value", text)
			}
		}
	})
}
