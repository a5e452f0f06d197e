package raftstore

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// credentialRow is a Credential without its kind and ID, which are in the row's key. It exists only in memory, where it
// halves the size of the one table that has millions of rows.
//
// A byte of flags is followed by fields with a length prefix: the algorithm, the salt, the start of the hash, and the decoded
// hexadecimal digits at the end of the hash. A SCRAM verifier adds its two keys and its iteration count. A version other than 0
// comes last, in four bytes.
type credentialRow []byte

// The flags of a credentialRow.
const (
	rowSuperuser = 1 << iota
	rowScram
	rowVersion
	rowOlderLogins
)

// appendField keeps nil and an empty field apart, because snapshots do.
func appendField(row, field []byte) []byte {
	if field == nil {
		return append(row, 0)
	}
	return append(binary.AppendUvarint(row, uint64(len(field))+1), field...)
}

// cutField removes the first field and returns it.
func (r *credentialRow) cutField() []byte {
	prefix, n := binary.Uvarint(*r)
	*r = (*r)[n:]
	if prefix == 0 {
		return nil
	}
	field := slices.Clip((*r)[:prefix-1])
	*r = (*r)[len(field):]
	return field
}

func packCredential(c Credential) credentialRow {
	hash := string(c.Hash)
	start := len(strings.TrimRight(hash, "0123456789abcdef"))
	start += (len(hash) - start) % 2
	sum, _ := hex.DecodeString(hash[start:]) // an even number of digits
	row := make([]byte, 1, 256)
	for _, field := range [...][]byte{[]byte(c.Algo), c.Salt, []byte(hash[:start]), sum} {
		row = appendField(row, field)
	}
	if c.Superuser {
		row[0] |= rowSuperuser
	}
	if c.HasOlderLogins {
		row[0] |= rowOlderLogins
	}
	if c.Scram != nil {
		row[0] |= rowScram
		row = appendField(row, c.Scram.StoredKey)
		row = appendField(row, c.Scram.ServerKey)
		row = binary.AppendVarint(row, int64(c.Scram.Iterations))
	}
	if c.Version != 0 {
		row[0] |= rowVersion
		row = binary.BigEndian.AppendUint32(row, c.Version)
	}
	return append(credentialRow(nil), row...)
}

// unpack returns the credential, whose slices must not be modified.
func (r credentialRow) unpack(kind, id string) Credential {
	flags, rest := r[0], r[1:]
	c := Credential{Kind: kind, ID: id, Superuser: flags&rowSuperuser != 0, HasOlderLogins: flags&rowOlderLogins != 0}
	c.Algo = string(rest.cutField())
	c.Salt = rest.cutField()
	hash := append(make([]byte, 0, 256), rest.cutField()...)
	c.Hash = Hash(hex.AppendEncode(hash, rest.cutField()))
	if flags&rowScram != 0 {
		c.Scram = &Scram{StoredKey: rest.cutField(), ServerKey: rest.cutField()}
		iterations, _ := binary.Varint(rest)
		c.Scram.Iterations = int(iterations)
	}
	if flags&rowVersion != 0 {
		c.Version = binary.BigEndian.Uint32(r[len(r)-4:])
	}
	return c
}

func (s *state) credential(kind, id string) (Credential, bool) {
	row, found := tree.Get(s.creds, pairKey(kind, id))
	if !found {
		return Credential{}, false
	}
	return row.unpack(kind, id), true
}

// walkCredentials is [tree.Walk] for the credentials.
func (s *state) walkCredentials(skip int, visit func(Credential) bool) {
	tree.Walk(s.creds, skip, func(key string, row credentialRow) bool { return visit(row.unpack(splitKey(key))) })
}

// storeCredential adds or replaces a credential.
func (s *state) storeCredential(c Credential) { s.storeCredentialIn(nil, c) }

// storeCredentialIn is storeCredential as part of a batch.
func (s *state) storeCredentialIn(batch *tree.Batch, c Credential) {
	s.creds = tree.PutIn(batch, s.creds, pairKey(c.Kind, c.ID), packCredential(c))
	if prepared := Prepared(c.ID); prepared != c.ID {
		s.credSpellings = tree.Put(s.credSpellings, spellingKey(c.Kind, prepared, c.ID), strings.Clone(c.ID))
	}
}
