package accounts

import (
	"sync"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// defaultPasswordCache remembers which users have the default password, because checking a bcrypt hash is slow.
type defaultPasswordCache struct {
	mu     sync.Mutex
	is     map[string]bool           // by username
	hashes map[string]raftstore.Hash // by username: the hash that was checked
}

// DefaultPassword reports whether an initial admin user still has the default password.
func (s *Service) DefaultPassword() bool {
	d := &s.defaults
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.is == nil {
		d.is, d.hashes = map[string]bool{}, map[string]raftstore.Hash{}
	}
	found := false
	for _, name := range []string{adminUser, s.cluster.Config().String("dashboard.default_user.login")} {
		u, exists := s.cluster.Store.View().User(name)
		if !exists {
			continue
		}
		if d.hashes[name] != u.Hash {
			d.is[name], d.hashes[name] = u.Check(defaultPassword), u.Hash
		}
		found = found || d.is[name]
	}
	return found
}

// IsFirstUser reports whether u is the initial admin user and has never had a password of its own.
func IsFirstUser(u raftstore.User) bool {
	return u.Name == adminUser && !u.Hash.IsForeign() && (u.Hash == raftstore.LockedHash || u.Check(defaultPassword))
}
