package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// A CRL is the file of certificate revocation lists of one listener. It is reloaded separately from the listener's
// certificate, so that a certificate renewal that has gone wrong cannot delay a revocation.
type CRL struct {
	Key           string // prefix of the listener's configuration keys
	File, CAFile  string
	MustBeCurrent bool // see [config.TLS.NeedsCurrentCRL]

	mu    sync.Mutex // serializes reloads
	lists atomic.Pointer[certfile.Revocations]
}

// Lists returns the lists in use.
func (c *CRL) Lists() *certfile.Revocations { return c.lists.Load() }

// Reload reloads the file. After an error the previous lists stay in use.
func (c *CRL) Reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	next, err := certfile.LoadRevocations(c.File, c.CAFile)
	if current := c.Lists(); err == nil && current != nil {
		if err = current.CheckReplacement(next); err != nil {
			err = fmt.Errorf("CRL file %s: %w", c.File, err)
		}
	}
	if err != nil {
		return configError(c.Key+".crlfile cannot be used", err)
	}
	c.lists.Store(next)
	return nil
}

// verify checks the client certificate of a handshake, including one that resumes a session.
func (c *CRL) verify(state tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	lists, chain := c.Lists(), state.VerifiedChains[0]
	if c.MustBeCurrent && lists.HasExpiredFor(chain[0]) {
		return fmt.Errorf("the CRL of %q in %s has expired", chain[0].Issuer, c.File)
	}
	return lists.Check(chain)
}

// CRLs are the CRL files of a node's listeners. The zero value is empty.
type CRLs struct {
	Changed func() // if set, it is called after a listener has got or lost a file

	mu  sync.Mutex // serializes changes
	all atomic.Pointer[[]*CRL]
}

// All returns the files, sorted by key.
func (s *CRLs) All() []*CRL {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Revokes reports whether any of the files revokes a certificate in DER form.
func (s *CRLs) Revokes(der string) bool {
	return slices.ContainsFunc(s.All(), func(c *CRL) bool { return c.Lists().Revokes([]byte(der)) })
}

// find returns the CRL that a listener already has from the same files, or nil.
func (s *CRLs) find(key string, t config.TLS) *CRL {
	if s == nil {
		return nil
	}
	for _, c := range s.All() {
		if c.Key == key && c.File == t.CRLFile && c.CAFile == t.CAFile {
			return c
		}
	}
	return nil
}

// Remove drops the file of a listener that has been turned off.
func (s *CRLs) Remove(key string) {
	_, _ = s.open(key, config.TLS{}) // only a file can cause an error
}

// open loads the file of a listener in place of its previous one. It returns nil if the listener has none.
func (s *CRLs) open(key string, t config.TLS) (c *CRL, err error) {
	if t.CRLFile != "" {
		if !t.VerifyPeer || t.CAFile == "" {
			return nil, configError(key+".crlfile needs verify = verify_peer and a cacertfile", nil)
		}
		if c = s.find(key, t); c != nil { // reading the file afresh could bring an older list back
			return c, nil
		}
		c = &CRL{Key: key, File: t.CRLFile, CAFile: t.CAFile, MustBeCurrent: t.NeedsCurrentCRL}
		if err := c.Reload(); err != nil {
			return nil, err
		}
	}
	if s == nil {
		return c, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(s.All()), func(old *CRL) bool { return old.Key == key })
	if c != nil {
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b *CRL) int { return strings.Compare(a.Key, b.Key) })
	s.all.Store(&all)
	if s.Changed != nil {
		s.Changed()
	}
	return c, nil
}
