package accounts

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Token is the content of an admin user's login token, which the console stores instead of the password. It is signed
// with a cluster-wide key and the user's password hash, so any node can verify it and changing the password invalidates
// it.
type Token struct {
	ID      string    `json:"i"`
	User    string    `json:"u"`
	Ends    time.Time `json:"e"`
	Default bool      `json:"d,omitempty"` // the user logged in with the default password

	// Login is the ID of the login's first token, and is empty in that token. Lifetime is that token's lifetime. No
	// renewal gets a longer one, which bounds how long a logout must be stored.
	Login    string        `json:"l,omitempty"`
	Lifetime time.Duration `json:"t,omitempty"`

	// Subject is set for a user of the OpenID Connect provider, whose token is signed with the provider's settings in
	// place of a password hash. Groups are those of the user's groups that had a role at the login.
	Subject string   `json:"s,omitempty"`
	Groups  []string `json:"g,omitempty"`
}

// tokens holds what this process knows about login tokens.
type tokens struct {
	mu      sync.Mutex
	ended   map[string]time.Time // guarded by mu: until when each logout must be known, by login
	unsaved map[string]Token     // guarded by mu: the logouts that the metadata may lack, by login
	// deadlines has the expiry of each token that this process has seen, with a monotonic clock reading, so that a
	// step of the wall clock neither ends nor extends a login. It is guarded by mu.
	deadlines map[string]time.Time

	file    string           // where unsaved is persisted, or ""
	fileMu  sync.Mutex       // held while the file is written; taken before mu
	written map[string]Token // guarded by fileMu: the content of the file
}

// maxDeadlines limits tokens.deadlines. A token whose entry was evicted falls back to its wall-clock expiry.
const maxDeadlines = 10_000

// remaining returns how long a verified token is still valid. The wall clock is consulted only the first time that a
// token is seen, and the result is then capped at lifetime.
func (t *tokens) remaining(k Token, now time.Time, lifetime time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	deadline, seen := t.deadlines[k.ID]
	if !seen {
		if t.deadlines == nil {
			t.deadlines = map[string]time.Time{}
		}
		if len(t.deadlines) >= maxDeadlines {
			for id := range t.deadlines { // evict an arbitrary entry
				delete(t.deadlines, id)
				break
			}
		}
		deadline = now.Add(min(k.Ends.Sub(now), lifetime))
		t.deadlines[k.ID] = deadline
	}
	return deadline.Sub(now)
}

// NewToken logs an admin user in and returns a token. It returns the same errors as [Service.Login].
func (s *Service) NewToken(ctx context.Context, name, password string) (string, Token, error) {
	if err := s.Login(ctx, name, password); err != nil {
		return "", Token{}, err
	}
	return s.issue(name, s.isDefault(name, password))
}

// lifetime returns how long a new token of the same kind as t is valid.
func (s *Service) lifetime(t Token) time.Duration {
	key := "dashboard.login_timeout"
	if t.Subject != "" {
		key = oidcKey + "login_lifetime"
	}
	configured := s.cluster.Config().Duration(key)
	return min(configured, cmp.Or(t.Lifetime, configured))
}

func (s *Service) issue(name string, isDefault bool) (string, Token, error) {
	return s.sign(Token{User: name, Default: isDefault})
}

// sign gives t an ID and an expiry time, and encodes it.
func (s *Service) sign(t Token) (string, Token, error) {
	now, lifetime := s.cluster.Now(), s.lifetime(t)
	t.ID, t.Ends = rand.Text(), now.Add(lifetime).Truncate(time.Second)
	t.Lifetime = cmp.Or(t.Lifetime, lifetime)
	s.tokens.remaining(t, now, lifetime) // starts its monotonic deadline
	body, err := json.Marshal(t)
	if err != nil {
		return "", Token{}, err
	}
	mac, ok := s.tokenMAC(t, body)
	if !ok {
		return "", Token{}, admin.FailOn(admin.LoginUnknown, t.User, "user not found")
	}
	return base64.RawURLEncoding.EncodeToString(body) + "." + base64.RawURLEncoding.EncodeToString(mac), t, nil
}

// parseToken decodes a token without verifying it. body is nil if the token is malformed.
func parseToken(token string) (t Token, body, mac []byte) {
	head, tail, _ := strings.Cut(token, ".")
	body, err := base64.RawURLEncoding.DecodeString(head)
	mac, err2 := base64.RawURLEncoding.DecodeString(tail)
	if err != nil || err2 != nil || json.Unmarshal(body, &t) != nil || t.ID == "" {
		return Token{}, nil, nil
	}
	return t, body, mac
}

// IsToken reports whether a string has the format of a login token. It does not verify the token.
func IsToken(token string) bool {
	_, body, _ := parseToken(token)
	return body != nil
}

// ClaimedUser returns the user that a token names. It does not verify the token.
func ClaimedUser(token string) string {
	t, _, _ := parseToken(token)
	return t.User
}

// CheckToken verifies a token and returns its content. It returns false if the token is invalid, expired or revoked.
func (s *Service) CheckToken(ctx context.Context, token string) (Token, bool) {
	t, body, mac := parseToken(token)
	want, known := s.tokenMAC(t, body)
	if !known || !hmac.Equal(mac, want) || s.isLoggedOut(t) {
		return Token{}, false
	}
	now := s.cluster.Now()
	left := s.tokens.remaining(t, now, s.lifetime(t))
	if left <= 0 {
		return Token{}, false
	}
	if (t.Ends.Sub(now) - left).Abs() > time.Second { // the wall clock was stepped
		t.Ends = now.Add(left).Truncate(time.Second)
	}
	return t, !t.Default || admin.Origin(ctx).IsLoopback()
}

// Prolong returns a new token if t is past half of its lifetime, and otherwise "". The old token stays valid, so that
// requests in flight succeed. A single sign-on is never prolonged, so that the provider is asked again.
func (s *Service) Prolong(t Token) (string, Token, error) {
	if t.Subject != "" || t.Ends.Sub(s.cluster.Now()) > s.lifetime(t)/2 {
		return "", t, nil
	}
	return s.sign(Token{User: t.User, Default: t.Default, Login: t.login(), Lifetime: t.Lifetime})
}

func (s *Service) tokenMAC(t Token, body []byte) ([]byte, bool) {
	v := s.cluster.Store.View()
	if t.Subject != "" {
		o := s.oidc.settings()
		h := hmac.New(sha256.New, v.Derive("single sign-on token"))
		fmt.Fprintf(h, "%q %q %q %s", o.issuer, o.clientID, o.clientSecret.Reveal(), body) // never returns an error
		return h.Sum(nil), o.issuer != ""
	}
	u, found := v.User(t.User)
	if !found || u.Hash == "" {
		return nil, false
	}
	h := hmac.New(sha256.New, v.Derive("login token"))
	h.Write([]byte(u.Hash)) // never returns an error
	h.Write([]byte{0})      // neither part contains a zero byte
	h.Write(body)
	return h.Sum(nil), true
}
