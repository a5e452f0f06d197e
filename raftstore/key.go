package raftstore

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// clusterKey is the key that encrypts stored secrets, itself encrypted with the cluster's shared secret. The log
// replicates it to every member.
type clusterKey struct {
	ID     string `json:"id"` // fingerprint of the unencrypted key
	Sealed []byte `json:"sealed"`
}

// keyOwner binds the encrypted key to its purpose.
const keyOwner = "lacewing cluster key"

func newWrap(secret []byte) (*sealer, error) {
	if len(secret) == 0 {
		return nil, errors.New("a cluster needs a shared secret (cookie)")
	}
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(keyOwner)) // never fails
	return newSealer(h.Sum(nil))
}

func keyID(key []byte) string {
	sum := sha256.Sum256(append([]byte("lacewing key id\x00"), key...))
	return hex.EncodeToString(sum[:8])
}

// awaitSealer returns the sealer for new secrets. In a cluster it waits until this node has the cluster's key, because
// no other node could decrypt a secret sealed with a different one.
func (s *Store) awaitSealer(ctx context.Context) (*sealer, error) {
	if s.net == nil {
		return s.dir.seal.Load(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.WriteWait)
	defer cancel()
	for {
		seal := s.dir.seal.Load()
		if s.fsm.view().key.ID == keyID(seal.key) {
			return seal, nil
		}
		// Until a new secret is needed, the operator can still put the original key or cookie back.
		if s.IsAlone() && s.Sync(ctx) && s.isKeyInLogLost() {
			s.log.Warn("replacing the lost encryption key", "lost_secrets", s.ListLostSecrets())
			return seal, s.storeKey(ctx, seal)
		}
		if !periodic.Sleep(ctx, betweenTries) {
			return nil, fmt.Errorf("%w: this node has not received the cluster's encryption key yet", ErrNoLeader)
		}
		if s.isClosed() {
			return nil, ErrClosed
		}
	}
}

// isKeyInLogLost reports whether the log has another key than this node, which the shared secret cannot decrypt.
func (s *Store) isKeyInLogLost() bool {
	row := s.fsm.view().key
	_, err := s.wrap.open(row.Sealed, keyOwner)
	return err != nil && row.ID != "" && row.ID != keyID(s.dir.seal.Load().key)
}

func (s *Store) storeKey(ctx context.Context, seal *sealer) error {
	return s.do(ctx, cmdClusterKey, clusterKey{ID: keyID(seal.key), Sealed: s.wrap.seal(seal.key, keyOwner)})
}

// keyLoop adopts the cluster's key when the log delivers it. On the leader, it also makes sure that the log has the
// key, encrypted with the current shared secret.
func (s *Store) keyLoop(ctx context.Context) {
	said := ""
	for {
		changed := s.Watch(sealKeys)
		if err := s.matchKey(ctx); err != nil && ctx.Err() == nil {
			if err.Error() != said {
				s.log.Warn("cannot synchronize the cluster's encryption key", "err", err)
			}
			said = err.Error()
		}
		var retry <-chan time.Time
		if !s.hasClusterKey() {
			retry = time.After(250 * time.Millisecond) // the leader may have changed
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-retry:
		}
	}
}

// hasClusterKey reports whether the log has this node's key, encrypted with the current shared secret.
func (s *Store) hasClusterKey() bool {
	key, err := s.wrap.open(s.fsm.view().key.Sealed, keyOwner)
	return err == nil && keyID(key) == keyID(s.dir.seal.Load().key)
}

func (s *Store) matchKey(ctx context.Context) error {
	row, own := s.fsm.view().key, s.dir.seal.Load()
	if row.ID != "" {
		key, err := s.wrap.open(row.Sealed, keyOwner)
		switch {
		case err == nil && keyID(key) != keyID(own.key):
			seal, err := newSealer(key)
			if err != nil {
				return err
			}
			if s.IsAlone() { // a node that joins a cluster changes its key without any damage
				s.log.Warn("replacing a wrong key with the copy in the log: check the disk", "file", sealKeyFile)
			}
			return s.dir.reseal(seal)
		case err == nil:
			return nil
		case row.ID != keyID(own.key):
			return fmt.Errorf("%w: the key was stored with a different node.cookie", err)
		}
	}
	// Either the log has no key yet, or the shared secret has changed and this node still has the key.
	if !s.Leads() || !s.Sync(ctx) || s.fsm.view().key.ID != row.ID {
		return nil
	}
	err := s.storeKey(ctx, own)
	if errors.Is(err, ErrNoLeader) || errors.Is(err, ErrClosed) {
		return nil // the next leader will write it
	}
	return err
}

// Derive returns a 32-byte key for the given purpose. It is the same on all nodes of a cluster.
func (v View) Derive(purpose string) []byte {
	h := hmac.New(sha256.New, v.seal.key)
	h.Write([]byte(purpose)) // never fails
	return h.Sum(nil)
}
