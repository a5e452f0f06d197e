package authjwt

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// issuer makes tokens, and has an address with its keys.
type issuer struct {
	*httptest.Server
	t     *testing.T
	set   atomic.Value // of bytes
	asked atomic.Int32
	hangs atomic.Bool
	ended chan struct{}
}

func newIssuer(t *testing.T) *issuer {
	i := &issuer{t: t, ended: make(chan struct{})}
	i.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.asked.Add(1)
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
	for deadline := time.Now().Add(30 * time.Second); ; { // it is asked again about once a second
		b.Pass(betweenWant)
		if _, code := b.Login(plugintest.User("c", "ann", by(t, "1", one))); code == packet.Success {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the issuer is there: got %v", code)
		}
		time.Sleep(10 * time.Millisecond)
	}
	login("without the name of the key", by(t, "", one), packet.Success)
	asked := i.asked.Load()
	login("a key that is not known", by(t, "2", two), packet.NotAuthorized)
	login("the name of another key", by(t, "1", two), packet.NotAuthorized)
	if n := i.asked.Load(); n != asked {
		t.Errorf("asked %d times more: the set was read a moment ago", n-asked)
	}

	i.publish(row2)
	b.Pass(betweenWant)
	login("new keys", by(t, "2", two), packet.Success)
	login("the key that is gone", by(t, "1", one), packet.NotAuthorized)

	i.hangs.Store(true)
	b.Pass(betweenWant)
	asked = i.asked.Load()
	waits := make(chan packet.ReasonCode)
	go func() {
		three, _ := newKey(t, "3")
		_, code := b.Login(plugintest.User("w", "ann", by(t, "3", three)))
		waits <- code
	}()
	for i.asked.Load() == asked {
		select {
		case code := <-waits:
			t.Fatalf("nobody was asked, and the answer is %v", code)
		case <-time.After(time.Millisecond):
		}
	}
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
	text, err := json.Marshal(map[string]any{"more": 1, "keys": []jwk{
		good, ec, off, {"kty": "RSA", "n": number(r.N), "e": "AQAB", "use": "enc"}, {"kty": "RSA", "n": "AQAB", "e": "AQAB"},
		{"kty": "oct", "k": "c2VjcmV0"}, {"kty": "EC", "crv": "secp256k1", "x": ec["x"], "y": ec["y"]}, {},
	}})
	if err != nil {
		t.Fatal(err)
	}
	keys, err := readSet(text)
	if err != nil || len(keys) != 2 || keys[0].id != "r" || keys[0].alg != "RS256" || keys[1].id != "e" || !r.PublicKey.Equal(keys[0].public) {
		t.Errorf("got %+v, %v", keys, err)
	}
	for _, text := range []string{"", "[]", "{}", `{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`, `{"keys":[{"kty":1}]}`} {
		if keys, err := readSet([]byte(text)); err == nil {
			t.Errorf("%s: got %v", text, keys)
		}
	}
}
