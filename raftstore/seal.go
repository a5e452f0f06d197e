package raftstore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
)

// sealer encrypts secrets that must be readable again, such as those of API keys. Without the node's key, a copy of the
// log or of a snapshot does not reveal them.
type sealer struct {
	key  []byte
	aead cipher.AEAD
}

const sealKeySize = 32

func newSealKey() []byte {
	key := make([]byte, sealKeySize)
	rand.Read(key) // never returns an error
	return key
}

func newSealer(key []byte) (*sealer, error) {
	if len(key) != sealKeySize {
		return nil, fmt.Errorf("the key has %d bytes instead of %d", len(key), sealKeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	return &sealer{key: key, aead: aead}, nil
}

// seal encrypts a secret and binds it to the row named by owner.
func (s *sealer) seal(secret []byte, owner string) []byte {
	nonce := make([]byte, s.aead.NonceSize())
	rand.Read(nonce) // never returns an error
	return s.aead.Seal(nonce, nonce, secret, []byte(owner))
}

func (s *sealer) open(sealed []byte, owner string) ([]byte, error) {
	if len(sealed) < s.aead.NonceSize() {
		return nil, errors.New("the encrypted value is too short")
	}
	n := s.aead.NonceSize()
	b, err := s.aead.Open(nil, sealed[:n], sealed[n:], []byte(owner))
	if err != nil {
		return nil, errors.New("encrypted with a different key")
	}
	return b, nil
}
