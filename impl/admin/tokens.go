package admin

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strings"
	"sync"
	"time"
)

// Token is a login of an admin user that pages keep in place of the password. Every node can check it: it carries its own end, signed with a key that
// all nodes have and the user's password hash, so that it is worth nothing once the password has changed.
type Token struct {
	ID      string    `json:"i"`
	User    string    `json:"u"`
	Ends    time.Time `json:"e"`
	Default bool      `json:"d,omitempty"` // it was had with the password that every installation begins with
}

// endToken is the question by which all nodes are told of a token that was ended.
const endToken = "token.end"

// maxEnded bounds how many ended tokens are remembered; each is forgotten at its own end.
const maxEnded = 100_000

// tokens remembers those that were ended before their time. A node that was started since does not know them: they are good there for the rest of it.
type tokens struct {
	mu    sync.Mutex
	ended map[string]time.Time // guarded by mu: by id, until when they would have been good
}

func (t *tokens) end(k Token, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended == nil {
		t.ended = map[string]time.Time{}
	}
	if len(t.ended) >= maxEnded/2 {
		for id, until := range t.ended {
			if now.After(until) || len(t.ended) >= maxEnded {
				delete(t.ended, id)
			}
		}
	}
	t.ended[k.ID] = k.Ends
}

func (t *tokens) isEnded(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ended := t.ended[id]
	return ended
}

// Answers adds what every node answers about logins.
func (s *Service) Answers(q Questions) {
	Answer(q, endToken, func(_ context.Context, t Token) (bool, error) {
		s.tokens.end(t, s.now())
		return true, nil
	})
}

// NewToken logs an admin user in. Errors are those of [Service.Login].
func (s *Service) NewToken(ctx context.Context, name, password string) (string, Token, error) {
	if err := s.Login(ctx, name, password); err != nil {
		return "", Token{}, err
	}
	return s.issue(name, s.isDefault(name, password))
}

func (s *Service) issue(name string, isDefault bool) (string, Token, error) {
	t := Token{ID: rand.Text(), User: name, Ends: s.now().Add(s.config().Duration("dashboard.login_timeout")).Truncate(time.Second), Default: isDefault}
	body, err := json.Marshal(t)
	if err != nil {
		return "", Token{}, err
	}
	mac, ok := s.tokenMAC(name, body)
	if !ok {
		return "", Token{}, failOn(LoginUnknown, name, "user not found")
	}
	return base64.RawURLEncoding.EncodeToString(body) + "." + base64.RawURLEncoding.EncodeToString(mac), t, nil
}

// parseToken takes a token apart; body is nil for what is none.
func parseToken(token string) (t Token, body, mac []byte) {
	head, tail, _ := strings.Cut(token, ".")
	body, err := base64.RawURLEncoding.DecodeString(head)
	mac, err2 := base64.RawURLEncoding.DecodeString(tail)
	if err != nil || err2 != nil || json.Unmarshal(body, &t) != nil || t.ID == "" {
		return Token{}, nil, nil
	}
	return t, body, mac
}

// IsToken reports whether a text has the form of a token, good or not.
func IsToken(token string) bool {
	_, body, _ := parseToken(token)
	return body != nil
}

// CheckToken reports whose login a token is; false for one that is not, or no longer, good.
func (s *Service) CheckToken(ctx context.Context, token string) (Token, bool) {
	t, body, mac := parseToken(token)
	want, known := s.tokenMAC(t.User, body)
	if !known || !hmac.Equal(mac, want) || !s.now().Before(t.Ends) || s.tokens.isEnded(t.ID) {
		return Token{}, false
	}
	return t, !t.Default || Origin(ctx).IsLoopback()
}

// Prolong returns a new token for one that is more than half through, and "" before that. The old one stays good for what is under way.
func (s *Service) Prolong(t Token) (string, Token, error) {
	if t.Ends.Sub(s.now()) > s.config().Duration("dashboard.login_timeout")/2 {
		return "", t, nil
	}
	return s.issue(t.User, t.Default)
}

// EndToken makes a token worthless on all nodes that run.
func (s *Service) EndToken(ctx context.Context, t Token) error {
	_, err := Ask[bool](ctx, s, "", endToken, t)
	return err
}

func (s *Service) tokenMAC(user string, body []byte) ([]byte, bool) {
	v := s.store.View()
	u, there := v.User(user)
	if !there || u.Hash == "" {
		return nil, false
	}
	h := hmac.New(sha256.New, v.Derive("login token"))
	h.Write([]byte(u.Hash)) // a hash never fails
	h.Write([]byte{0})      // neither holds a zero byte
	h.Write(body)
	return h.Sum(nil), true
}
