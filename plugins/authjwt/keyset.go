package authjwt

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// Limits of a key set, and of how often strangers can have it read by tokens with keys that
// nobody knows.
const (
	maxSetBytes = 1 << 20
	maxSetKeys  = 200
	betweenWant = 5 * time.Second
)

// keySet is the public keys of an address (RFC 7517). One goroutine reads it; nobody waits for it
// but those whose key may be new.
type keySet struct {
	address string
	client  *http.Client
	every   time.Duration
	now     func() time.Time
	server  *backend.Server

	mu     sync.Mutex
	keys   []publicKey
	read   time.Time     // when keys were read
	tried  time.Time     // when the last attempt ended
	err    error         // of that
	wanted bool          // somebody waits for keys that are newer
	done   chan struct{} // closed when the next attempt has ended
}

type publicKey struct {
	id, alg string // "" is any
	public  crypto.PublicKey
}

// watchKeys reads the set at address until stop is called.
func watchKeys(cfg *config.Config, address string, now func() time.Time) (*keySet, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("auth.jwt.jwks is no address such as https://login.example.com/certs")
	}
	t, err := backend.TLS(cfg, "auth.jwt.jwks.ssl")
	if err != nil {
		return nil, err
	}
	k := &keySet{
		address: address, every: cfg.Duration("auth.jwt.jwks.refresh_interval"), now: now, done: make(chan struct{}),
		client: &http.Client{
			Transport: &http.Transport{TLSClientConfig: t, Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute},
			CheckRedirect: func(r *http.Request, via []*http.Request) error {
				if len(via) > 5 || via[0].URL.Scheme == "https" && r.URL.Scheme != "https" {
					return errors.New("redirected too often, or to an address without TLS")
				}
				return nil
			},
		},
	}
	k.server = backend.Watch("key set "+u.Redacted(), k.refresh)
	return k, nil
}

func (k *keySet) stop() {
	k.server.Stop()
	k.client.CloseIdleConnections()
}

// refresh reads the set if it is time to.
func (k *keySet) refresh(ctx context.Context) error {
	k.mu.Lock()
	due := k.wanted || k.err != nil || k.read.IsZero() || k.now().Sub(k.read) >= k.every
	k.mu.Unlock()
	if !due {
		return nil
	}
	keys, err := k.fetch(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tried, k.err, k.wanted = k.now(), err, false
	if err == nil {
		k.keys, k.read = keys, k.tried
	}
	close(k.done)
	k.done = make(chan struct{})
	return err
}

// mayRenew reports whether it makes sense to wait for keys that are newer.
func (k *keySet) mayRenew() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.err != nil || k.tried.IsZero() || k.now().Sub(k.tried) >= betweenWant
}

// renew waits until the set is read, unless that has just failed.
func (k *keySet) renew(ctx context.Context) error {
	k.mu.Lock()
	if !k.tried.IsZero() && k.now().Sub(k.tried) < betweenWant {
		defer k.mu.Unlock()
		return k.err
	}
	k.wanted = true
	done := k.done
	k.mu.Unlock()
	k.server.Doubt()
	select {
	case <-done:
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// find gives the keys that a token may be signed with. named says that id is that of a key.
func (k *keySet) find(id string) (keys []publicKey, named bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, one := range k.keys {
		if id != "" && one.id == id {
			named = true
		}
		if id == "" || one.id == "" || one.id == id {
			keys = append(keys, one)
		}
	}
	return keys, named
}

func (k *keySet) fetch(ctx context.Context) ([]publicKey, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, k.address, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Accept", "application/jwk-set+json, application/json")
	a, err := k.client.Do(r)
	if err != nil {
		return nil, err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the answer is %s", a.Status)
	}
	text, err := io.ReadAll(io.LimitReader(a.Body, maxSetBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxSetBytes {
		return nil, fmt.Errorf("the key set has more than %d bytes", maxSetBytes)
	}
	return readSet(text)
}

// readSet reads the keys of a set that can check signatures, and passes over all others.
func readSet(text []byte) (keys []publicKey, err error) {
	var set struct {
		Keys []struct {
			Kty, Use, Kid, Alg, Crv string
			N, E, X, Y              string
			Ops                     []string `json:"key_ops"`
		}
	}
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("that is no key set: %w", err)
	}
	for _, j := range set.Keys {
		if j.Use != "" && j.Use != "sig" || j.Ops != nil && !slices.Contains(j.Ops, "verify") {
			continue
		}
		var public crypto.PublicKey
		switch j.Kty {
		case "RSA":
			public = rsaKey(j.N, j.E)
		case "EC":
			public = ecKey(j.Crv, j.X, j.Y)
		case "OKP":
			if x, err := decode(j.X); err == nil && j.Crv == "Ed25519" && len(x) == ed25519.PublicKeySize {
				public = ed25519.PublicKey(x)
			}
		}
		if public != nil {
			keys = append(keys, publicKey{j.Kid, j.Alg, public})
		}
	}
	if len(keys) == 0 || len(keys) > maxSetKeys {
		return nil, fmt.Errorf("the key set has %d keys that check signatures, and should have 1 to %d", len(keys), maxSetKeys)
	}
	return keys, nil
}

// rsaKey gives nil for what is no key.
func rsaKey(modulus, exponent string) crypto.PublicKey {
	n, err1 := decode(modulus)
	e, err2 := decode(exponent)
	exp := new(big.Int).SetBytes(e)
	if err1 != nil || err2 != nil || len(n) < 128 || len(n) > 2048 || exp.BitLen() < 2 || exp.BitLen() > 31 {
		return nil
	}
	return &rsa.PublicKey{N: new(big.Int).SetBytes(n), E: int(exp.Int64())}
}

func ecKey(curve, x, y string) crypto.PublicKey {
	c, ok := map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}[curve]
	xs, err1 := decode(x)
	ys, err2 := decode(y)
	if !ok || err1 != nil || err2 != nil {
		return nil
	}
	size := (c.Params().BitSize + 7) / 8
	if len(xs) > size || len(ys) > size {
		return nil
	}
	point := make([]byte, 1+2*size)
	point[0] = 4 // not compressed
	copy(point[1+size-len(xs):], xs)
	copy(point[1+2*size-len(ys):], ys)
	key, err := ecdsa.ParseUncompressedPublicKey(c, point)
	if err != nil {
		return nil
	}
	return key
}
