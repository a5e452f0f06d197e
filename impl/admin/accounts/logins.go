package accounts

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Login checks a username and password. It creates no login session, because the EMQ APIs have none. Errors:
// EmptyCredential, LoginUnknown, LoginWrong, LoginLocal.
func (s *Service) Login(ctx context.Context, name, password string) error {
	audit.Identify(ctx, caller.Actor{Kind: caller.Anonymous, Name: name})
	if name == "" || password == "" {
		return admin.Fail(admin.EmptyCredential, "username and password must not be empty")
	}
	if err := s.CheckUser(ctx, name, password); err != nil {
		return err
	}
	audit.Identify(ctx, s.UserActor(name))
	return nil
}

// CheckUser checks the credentials of an admin user who connects from the [Origin] of ctx. Errors: LoginUnknown,
// LoginWrong, LoginLocal.
func (s *Service) CheckUser(ctx context.Context, name, password string) error {
	u, found := s.cluster.Store.View().User(name)
	if !found {
		return admin.FailOn(admin.LoginUnknown, name, "user not found")
	}
	right, err := s.logins.check(ctx, u, password)
	switch {
	case err != nil:
		return err
	case u.Hash == raftstore.LockedHash && password == defaultPassword:
		return admin.Fail(admin.LoginLocal, "the default password has ended, because the node has logins; set a new one ("+admin.PasswordCommand(name)+" NEW)")
	case !right:
		return admin.FailOn(admin.LoginWrong, name, "wrong password")
	case s.isDefault(name, password) && !admin.Origin(ctx).IsLoopback():
		if suppressed, ok := s.defaultRefused.Allow(time.Minute); ok {
			s.cluster.Log.Warn("default password rejected: it is only accepted from localhost", "peer", admin.Origin(ctx), "suppressed", suppressed)
		}
		return admin.Fail(admin.LoginLocal, "the default password is only accepted from localhost; change it first ("+admin.PasswordCommand(name)+" NEW)")
	case u.Renewable() && password != defaultPassword && s.cluster.Store.HasLeader():
		s.upgradeHash(ctx, u, password)
	}
	return nil
}

// upgradeHash replaces a password hash imported from another broker. The login waits for it, because login tokens are
// bound to the hash.
func (s *Service) upgradeHash(ctx context.Context, u raftstore.User, password string) {
	if h, err := raftstore.HashPassword(password); err == nil {
		_ = s.cluster.Store.ReplaceUserHash(ctx, u, h) // on failure the old hash stays valid until the next login
	}
}

// KnownUser reports whether these credentials were verified earlier and are still valid. It does not compute the
// password hash.
func (s *Service) KnownUser(ctx context.Context, name, password string) bool {
	u, found := s.cluster.Store.View().User(name)
	return found && s.logins.known(u, password) && (!s.isDefault(name, password) || admin.Origin(ctx).IsLoopback())
}

// CheckApp reports whether the API key is currently valid with this secret.
func (s *Service) CheckApp(id, secret string) bool {
	if !s.cluster.Store.View().CheckApplication(id, secret, s.cluster.Now()) {
		return false
	}
	s.logins.remember(s.logins.mac("app\x00"+id, secret), apiKeyMarker)
	return true
}

// KnownApp reports whether this API key was verified earlier and is still valid. Unlike [Service.CheckApp], it does not
// help an attacker to guess a secret.
func (s *Service) KnownApp(id, secret string) bool {
	return s.logins.has(s.logins.mac("app\x00"+id, secret), apiKeyMarker) && s.cluster.Store.View().CheckApplication(id, secret, s.cluster.Now())
}

// apiKeyMarker takes the place of the password hash in the cache entry of an API key, whose secret is compared on every
// request.
const apiKeyMarker = raftstore.Hash("app")

// isPath reports whether a secret is the text file://PATH. Anyone can guess it, so it counts as a default password.
func isPath(secret string) bool { return strings.HasPrefix(secret, config.FileScheme) }

// IsUsableSecret reports whether the secret of an API key may be used from the [admin.Origin] of ctx, if it is correct.
func IsUsableSecret(ctx context.Context, secret string) bool {
	return !isPath(secret) || admin.Origin(ctx).IsLoopback()
}

// InitialUserTags are the tags of a user that a node has created. They identify it after its name has left the configuration.
const InitialUserTags = "administrator"

// isDefault reports whether this is a well-known password that nobody has chosen: a path, or that of an initial or imported admin user.
func (s *Service) isDefault(name, password string) bool {
	if password != defaultPassword {
		return isPath(password)
	}
	u, _ := s.cluster.Store.View().User(name)
	isInitial := name == adminUser || name == s.cluster.Config().String("dashboard.default_user.login") || u.Tags == InitialUserTags
	return isInitial || u.Hash.IsForeign()
}

// maxCachedLogins limits the number of verified credentials in the cache.
const maxCachedLogins = 4096

// logins checks passwords with limited concurrency, because each check is CPU-intensive, and caches the correct ones. A
// cache entry maps an HMAC of the name and password, under a per-process key, to the password hash that they matched.
// Deleting the user or changing the password therefore invalidates the entry.
type logins struct {
	key   [32]byte
	slots chan struct{}

	mu    sync.Mutex
	right map[[sha256.Size]byte]raftstore.Hash
}

func newLogins() *logins {
	l := &logins{
		slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		right: make(map[[sha256.Size]byte]raftstore.Hash),
	}
	rand.Read(l.key[:]) // never returns an error
	return l
}

func (l *logins) mac(name, password string) (sum [sha256.Size]byte) {
	h := hmac.New(sha256.New, l.key[:])
	h.Write([]byte(name)) // never returns an error
	h.Write([]byte{0})    // names contain no zero byte
	h.Write([]byte(password))
	h.Sum(sum[:0])
	return sum
}

func (l *logins) known(u raftstore.User, password string) bool {
	return u.Hash != "" && l.has(l.mac(u.Name, password), u.Hash)
}

func (l *logins) has(sum [sha256.Size]byte, as raftstore.Hash) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.right[sum] == as
}

func (l *logins) remember(sum [sha256.Size]byte, as raftstore.Hash) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, found := l.right[sum]; !found && len(l.right) >= maxCachedLogins {
		for old := range l.right { // evict an arbitrary entry; its next login is checked again
			delete(l.right, old)
			break
		}
	}
	l.right[sum] = as
}

// check reports whether password is the user's. It returns an error if ctx ends while it waits for a free slot.
func (l *logins) check(ctx context.Context, u raftstore.User, password string) (bool, error) {
	if l.known(u, password) {
		return true, nil
	}
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return false, admin.FailBy(admin.LoginLimited, "too many concurrent logins", ctx.Err())
	}
	if l.known(u, password) { // another request verified it during the wait
		return true, nil
	}
	if !u.Check(password) {
		return false, nil
	}
	l.remember(l.mac(u.Name, password), u.Hash)
	return true, nil
}
