package authjwt

import (
	"context"
	"crypto"
	"crypto/rsa"
	"encoding/base64"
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

	"github.com/go-jose/go-jose/v4"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const (
	maxSetBytes = 1 << 20
	maxSetKeys  = 200
	// minFetchGap is the minimum time between fetches that are triggered by tokens with unknown keys. It keeps
	// unauthenticated clients from flooding the key server.
	minFetchGap = 5 * time.Second
)

// keySet caches the public keys of a JSON Web Key Set (JWKS, RFC 7517). The health check goroutine of keySet.server
// fetches the set periodically. A client waits for a fetch only if its token has an unknown key.
type keySet struct {
	address         string
	publicURL       string // the address without credentials and query, for logs and alerts
	client          *http.Client
	refreshInterval time.Duration
	gap             time.Duration // see minFetchGap
	now             func() time.Time
	server          *backend.Server

	mu             sync.Mutex
	keys           []publicKey   // guarded by mu, as are the fields below
	fetchedAt      time.Time     // time of the last successful fetch
	attemptedAt    time.Time     // time at which the last attempt ended
	err            error         // result of the last attempt
	fetchRequested bool          // a client is waiting for newer keys
	done           chan struct{} // closed when the next attempt has ended
}

type publicKey struct {
	id, alg string // empty matches any key ID or algorithm
	public  crypto.PublicKey
}

// watchKeys returns a keySet that fetches the set at address periodically until stop is called.
func watchKeys(cfg *config.Config, address string, now func() time.Time, gap time.Duration) (*keySet, error) {
	k, err := newKeySet(cfg, address, now, gap)
	if err != nil {
		return nil, err
	}
	watch := backend.Watch
	if u, _ := url.Parse(address); u.User != nil { // newKeySet has validated it
		watch = backend.WatchAccount
	}
	k.server = watch("key set "+k.publicURL, k.refresh)
	return k, nil
}

func newKeySet(cfg *config.Config, address string, now func() time.Time, gap time.Duration) (*keySet, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("auth.jwt.jwks is not an HTTP URL such as https://login.example.com/certs")
	}
	t, err := backend.AuthTLS(cfg, "auth.jwt.jwks.ssl")
	if err != nil {
		return nil, err
	}
	k := &keySet{
		address: address, publicURL: backend.PublicURL(u), gap: gap, refreshInterval: cfg.Duration("auth.jwt.jwks.refresh_interval"), now: now, done: make(chan struct{}),
		client: &http.Client{
			Transport:     &http.Transport{TLSClientConfig: t, Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute},
			CheckRedirect: backend.FollowPublic,
		},
	}
	return k, nil
}

func (k *keySet) stop() {
	k.server.Stop()
	k.client.CloseIdleConnections()
}

// health reports a set that cannot be fetched or has no usable key.
func (k *keySet) health() []plugins.Outage {
	outages := k.server.Health()
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.fetchedAt.IsZero() && len(k.keys) == 0 {
		outages = append(outages, plugins.Outage{
			What: "a signing key in key set " + k.publicURL, Message: "key set " + k.publicURL + " has no usable key", Missing: true,
			Why: errors.New("the set has no valid RSA, ECDSA or Ed25519 key for signatures, so its tokens are rejected"),
		})
	}
	return outages
}

// refresh fetches the set if a client has asked for it, the last attempt failed, or the refresh interval has passed.
func (k *keySet) refresh(ctx context.Context) error {
	k.mu.Lock()
	due := k.fetchRequested || k.err != nil || k.fetchedAt.IsZero() || k.now().Sub(k.fetchedAt) >= k.refreshInterval
	k.mu.Unlock()
	if !due {
		return nil
	}
	keys, err := k.fetch(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.attemptedAt, k.err, k.fetchRequested = k.now(), err, false
	if err == nil {
		k.keys, k.fetchedAt = keys, k.attemptedAt
	}
	close(k.done)
	k.done = make(chan struct{})
	return err
}

// awaitFetch requests a fetch and returns its result. The request is delayed until the minimum gap since the last
// attempt has passed. If that attempt failed, its error is returned at once during the gap.
func (k *keySet) awaitFetch(ctx context.Context) error {
	k.mu.Lock()
	done, err := k.done, k.err
	pause := min(k.attemptedAt.Add(k.gap).Sub(k.now()), k.gap)
	k.mu.Unlock()
	isBackingOff := k.server.Login().Rejection != nil
	if err != nil && (pause > 0 || isBackingOff) {
		return err
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			k.mu.Lock()
			k.fetchRequested = k.fetchRequested || k.done == done // unless the awaited fetch has just ended
			k.mu.Unlock()
			k.server.Recheck()
		case <-done:
			k.mu.Lock()
			defer k.mu.Unlock()
			return k.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// find returns the keys that may have signed a token with that key ID. named reports whether a key has the ID.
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
		return nil, backend.AdviceFor("auth.jwt.jwks.ssl").AddTo(err)
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return nil, backend.WithStatus(a.StatusCode, fmt.Errorf("the server answered %s", a.Status))
	}
	text, err := io.ReadAll(io.LimitReader(a.Body, maxSetBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxSetBytes {
		return nil, fmt.Errorf("the key set is larger than the limit of %d bytes", maxSetBytes)
	}
	return readSet(text)
}

// readSet returns the keys of a set that can verify signatures, and skips all others (RFC 7517, 5).
// A set without such keys is valid: it withdraws the previous ones.
func readSet(text []byte) (keys []publicKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal([]byte(textfile.Decode(text)), &set); err != nil {
		return nil, fmt.Errorf("the response is not a key set: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`the response has no field "keys": if it is an OpenID configuration, use the URL in its field "jwks_uri"`)
	}
	for _, raw := range set.Keys {
		if key := readKey(raw); key.public != nil {
			keys = append(keys, key)
		}
	}
	if len(keys) > maxSetKeys {
		return nil, fmt.Errorf("the key set has %d signing keys, and the limit is %d", len(keys), maxSetKeys)
	}
	return keys, nil
}

// readKey returns the zero value for anything but a valid key for signatures.
func readKey(raw []byte) publicKey {
	var j struct {
		Kty, Use, Kid, Alg, Crv string
		N, E, X, Y              string
		Ops                     []string `json:"key_ops"`
	}
	if json.Unmarshal(raw, &j) != nil {
		return publicKey{}
	}
	verifies := (j.Use == "" || j.Use == "sig") && (j.Ops == nil || slices.Contains(j.Ops, "verify"))
	if !verifies {
		return publicKey{}
	}
	key := publicKey{id: j.Kid, alg: canonicalAlgorithm(j.Alg)}
	switch j.Kty {
	case "RSA":
		key.public = rsaKey(j.N, j.E)
	case "EC", "OKP":
		key.public = curveKey(j.Kty, j.Crv, j.X, j.Y)
	}
	return key
}

// rsaKey returns nil for an invalid key. It does not use go-jose, whose limit of 4096 bits can only be raised for the whole process.
func rsaKey(modulus, exponent string) crypto.PublicKey {
	n, err1 := decode(modulus)
	e, err2 := decode(exponent)
	exp := new(big.Int).SetBytes(e)
	if err1 != nil || err2 != nil || len(n) < 128 || len(n) > 2048 || exp.BitLen() < 2 || exp.BitLen() > 31 {
		return nil
	}
	return &rsa.PublicKey{N: new(big.Int).SetBytes(n), E: int(exp.Int64())}
}

// curveKey returns an ECDSA or Ed25519 key, or nil if it is invalid. go-jose gets only the public point, so that other fields, such as
// a damaged certificate, do not cost the key.
func curveKey(kind, curve, x, y string) crypto.PublicKey {
	size := map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}[curve]
	text, err := json.Marshal(map[string]string{"kty": kind, "crv": curve, "x": normalizeCoordinate(x, size), "y": normalizeCoordinate(y, size)})
	var key jose.JSONWebKey
	if err != nil || key.UnmarshalJSON(text) != nil || !key.IsPublic() {
		return nil
	}
	return key.Key
}

// normalizeCoordinate removes base64 padding and restores leading zeros, as go-jose requires. It returns "" for invalid base64.
func normalizeCoordinate(text string, size int) string {
	number, err := decode(text)
	if err != nil {
		return ""
	}
	zeros := make([]byte, max(size-len(number), 0))
	return base64.RawURLEncoding.EncodeToString(append(zeros, number...))
}
