package raftstore

import (
	"bytes"
	"context"
	"errors"
	"math"
)

// secretKind is a pseudo-kind of credentials. The ID of a row is the name
// of a secret, and its salt is the encrypted value. These are secrets that the cluster obtains by itself, and could obtain again.
const secretKind = "$secret"

// ErrSecretChanged means that a secret is no longer as its writer has read it.
var ErrSecretChanged = errors.New("the secret was changed meanwhile")

func secretOwner(name string) string { return secretKind + " " + name }

// ClusterSecret returns the value of a secret, or nil if there is none. It fails if this node does not have the key.
func (v View) ClusterSecret(name string) ([]byte, error) {
	c, found := v.Credential(secretKind, name)
	if !found {
		return nil, nil
	}
	return v.seal.open(c.Salt, secretOwner(name))
}

// PutClusterSecret stores a secret if it still has the value old. A nil value matches a secret that does not exist, and one
// that the cluster's key cannot decrypt. Errors: [ErrSecretChanged], [ErrNoLeader].
func (s *Store) PutClusterSecret(ctx context.Context, name string, old, value []byte) error {
	seal, err := s.awaitSealer(ctx)
	if err != nil {
		return err
	}
	ctx = WithCondition(ctx, func(v View) error {
		if current, _ := v.ClusterSecret(name); !bytes.Equal(current, old) { // nil after an error
			return ErrSecretChanged
		}
		return nil
	})
	c := Credential{Kind: secretKind, ID: name, Salt: seal.seal(value, secretOwner(name))}
	return s.do(ctx, cmdPutCredential, putCredential{Cred: c, Max: math.MaxInt32}) // a full table must not prevent it
}

// mergeSecrets encrypts the secrets of a backup with this node's key. The current secrets take precedence, because
// those of the backup may have expired.
func (r restoration) mergeSecrets(recordKind) error {
	now := r.current
	restored, _ := View{s: r.next}.Credentials(secretKind, 0, -1)
	for _, c := range restored {
		if value, err := r.theirs.open(c.Salt, secretOwner(c.ID)); err == nil { // otherwise its owner replaces it
			c.Salt = now.seal.seal(value, secretOwner(c.ID))
			r.next.storeCredential(c)
		}
	}
	now.EachCredential(secretKind, "", func(c Credential) bool {
		if _, err := now.ClusterSecret(c.ID); err == nil {
			r.next.storeCredential(c)
		}
		return true
	})
	return nil
}
