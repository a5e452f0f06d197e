package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/internal/password"
)

// Values of Credential.Algo that only imported credentials have.
const (
	algoForeign = "foreign" // Hash is the stored form of a Foreign
	algoScram   = "scram"   // Hash repeats the key in Scram; releases up to 0.11.0 converted PBKDF2 to this
)

const (
	// For an attacker, roundsPerSHA512 rounds of PBKDF2-SHA-256 cost as much as one round of PBKDF2-SHA-512.
	roundsPerSHA512 = 3
	// For an attacker, roundsOfBcrypt rounds of PBKDF2-SHA-512 cost less than bcrypt at passwordCost.
	roundsOfBcrypt = 50_000
)

// ForeignCredential returns a credential for an imported hash. Its Salt survives a renewal, and changes only with the
// password. Error: [ErrInvalid].
func ForeignCredential(kind, id string, f Foreign) (Credential, error) {
	h, err := f.Hash()
	return Credential{Kind: kind, ID: id, Algo: algoForeign, Salt: newSalt(), Hash: h}, err
}

func (c Credential) checkImported(password string) bool {
	if c.Algo == algoForeign || c.Scram == nil {
		return c.Hash.foreign().Check(password)
	}
	s, err := newScram(password, c.Salt, c.Scram.Iterations)
	return err == nil && equalSums(s.StoredKey, c.Scram.StoredKey)
}

// Costly reports whether Check is more expensive than a single digest.
func (c Credential) Costly() bool {
	return c.Algo == algoScram || c.Algo == algoForeign && !c.Hash.foreign().IsDigest()
}

// Renewable reports whether the hash is imported and lacks a SCRAM verifier, which can be made at least as strong.
func (c Credential) Renewable() bool {
	return c.Algo == algoForeign && c.Scram == nil && c.Hash.foreign().AtMost(password.MaxIterations/roundsPerSHA512)
}

// Renewable reports whether the hash is imported and can be replaced with a native one that is at least as strong.
func (u User) Renewable() bool { return u.Hash.foreign().AtMost(roundsOfBcrypt) }

// RenewCredential adds a SCRAM verifier to a renewable credential, and replaces a single digest with a native one. PBKDF2 stays, because
// checking a plain login against the verifier would cost up to nine times as much. Error: [ErrNotFound] if the hash has changed in the meantime.
func (s *Store) RenewCredential(ctx context.Context, old Credential, password string) error {
	f, rounds := old.Hash.foreign(), ScramIterations
	if !f.IsDigest() {
		rounds = max(rounds, roundsPerSHA512*f.Iterations)
	}
	scram, err := newScram(password, old.Salt, rounds)
	if err != nil {
		return err
	}
	c := Credential{Kind: old.Kind, ID: old.ID, Algo: algoForeign, Salt: old.Salt, Hash: old.Hash, Scram: scram}
	if f.IsDigest() {
		c.Algo = "sha256"
		c.Hash, _ = c.digest(password) // sha256 is always supported
	}
	return s.ReplaceCredential(ctx, c, old.Hash)
}

// ReplaceCredential stores c if the current credential's hash is was. Error: [ErrNotFound].
func (s *Store) ReplaceCredential(ctx context.Context, c Credential, was Hash) error {
	return s.do(ctx, cmdPutCredential, putCredential{Cred: c, When: IfPresent, Was: was, NoSuperusers: ExcludesSuperusers(ctx), Revocation: revocationOf(ctx)})
}

// ReplaceUserHash replaces an admin user's hash. Error: [ErrNotFound] if the current hash differs from the hash in old.
func (s *Store) ReplaceUserHash(ctx context.Context, old User, h Hash) error {
	return s.do(ctx, cmdUserPassword, userPassword{Name: old.Name, Hash: h, Was: old.Hash})
}
