package raftstore

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// importName is a pseudo-plugin. Its cluster-wide configuration holds the Setup, and its credentials hold the import
// receipts, so snapshots and backups need no new record types for them.
const importName = "$import"

// maxSetup is the maximum stored size of a Setup in bytes.
const maxSetup = 32 << 20

// Setup is the configuration imported from another broker.
type Setup struct {
	Settings          map[string]string
	Files             map[string][]byte // by the configuration key that names the file; stored encrypted
	Rules, FirstRules string
	// MovesListeners lets the addresses in Settings replace the default addresses of MQTT listeners. Earlier releases
	// stored such addresses without applying them, and an upgrade must not move a listener.
	MovesListeners bool `json:",omitempty"`
}

// BeginImport must precede an import. It stores the first receipt.
func (s *Store) BeginImport(ctx context.Context) error {
	if s.fsm.view().hasImports() {
		return nil
	}
	return s.AddReceipts(ctx, nil)
}

func (s *state) hasImports() bool {
	_, n := View{s: s}.Credentials(importName, 0, 0)
	return n > 0
}

// AddReceipts stores a page of receipts, which record what has been imported. The store does not interpret it.
func (s *Store) AddReceipts(ctx context.Context, page []byte) error {
	c, limit := s.newReceipts(page)
	return s.do(ctx, cmdPutCredential, putCredential{Cred: c, Max: limit})
}

// ImportCredentials stores credentials, which replace those with their names, and a page of receipts in one step. It ends the logins of
// the replaced ones. Errors: [ErrLimit], [ErrInvalid].
func (s *Store) ImportCredentials(ctx context.Context, creds []Credential, page []byte) error {
	for _, c := range creds {
		if err := checkCredential(c); err != nil {
			return err
		}
	}
	receipts, limit := s.newReceipts(page)
	return s.do(ctx, cmdPutCredentials, putCredentials{Creds: append(slices.Clip(creds), receipts), Existing: ReplaceExisting, Max: limit, Revocation: RevokeLogins})
}

// newReceipts returns the record for a page, and the limit of credentials, against which receipts do not count.
func (s *Store) newReceipts(page []byte) (c Credential, limit int) {
	_, n := s.View().Credentials(importName, 0, 0)
	return Credential{Kind: importName, ID: ageKey(uint64(n)) + rand.Text(), Salt: page}, s.limits.Credentials + n + 1
}

// Receipts returns the pages and their IDs, oldest first.
func (v View) Receipts() (ids []string, pages [][]byte) {
	rows, _ := v.Credentials(importName, 0, -1)
	for _, c := range rows {
		ids, pages = append(ids, c.ID), append(pages, c.Salt)
	}
	return ids, pages
}

// Setup returns a copy of what PutSetup has stored. A file that cannot be decrypted is nil, and the error names it.
func (s *Store) Setup() (Setup, error) {
	v := s.View()
	if s.wrap != nil { // a node that has just joined may not have adopted the cluster's key yet
		if key, err := s.wrap.open(v.s.key.Sealed, keyOwner); err == nil {
			if seal, err := newSealer(key); err == nil {
				v.seal = seal
			}
		}
	}
	pairs, _ := v.PluginConfig(Cluster, importName)
	return openSetup(pairs, v.seal)
}

// PutSetup replaces the whole Setup. Watchers of [PluginConfigs] are notified.
func (s *Store) PutSetup(ctx context.Context, u Setup) error {
	seal, err := s.awaitSealer(ctx)
	if err != nil {
		return err
	}
	pairs, size := u.pairs(seal), 0
	for _, p := range pairs {
		size += len(p.Key) + len(p.Value)
	}
	if size > maxSetup {
		return invalid("the imported settings, files and rules exceed %d bytes", maxSetup)
	}
	if err := s.BeginImport(ctx); err != nil {
		return err
	}
	return s.do(ctx, cmdPluginConfig, pluginConfig{Cluster, importName, pairs, nil, s.limits.Plugins})
}

func (u Setup) pairs(seal *sealer) []Pair {
	pairs := []Pair{{"rules", u.Rules}, {"first", u.FirstRules}}
	if u.MovesListeners {
		pairs = append(pairs, Pair{"listeners", "on"})
	}
	for _, key := range slices.Sorted(maps.Keys(u.Settings)) {
		pairs = append(pairs, Pair{"set " + key, u.Settings[key]})
	}
	for _, key := range slices.Sorted(maps.Keys(u.Files)) {
		pairs = append(pairs, Pair{"file " + key, base64.StdEncoding.EncodeToString(seal.seal(u.Files[key], key))})
	}
	return pairs
}

func openSetup(pairs []Pair, seal *sealer) (u Setup, fault error) {
	u = Setup{Settings: map[string]string{}, Files: map[string][]byte{}}
	for _, p := range pairs {
		switch what, key, _ := strings.Cut(p.Key, " "); what {
		case "rules":
			u.Rules = p.Value
		case "first":
			u.FirstRules = p.Value
		case "listeners":
			u.MovesListeners = true
		case "set":
			u.Settings[key] = p.Value
		case "file":
			sealed, _ := base64.StdEncoding.DecodeString(p.Value) // damaged data fails to decrypt below
			var err error
			if u.Files[key], err = seal.open(sealed, key); err != nil {
				fault = fmt.Errorf("imported file of %s: %w", key, err)
			}
		}
	}
	return u, fault
}

// resealSetup encrypts the imported files of the backup with this node's key.
func (r restoration) resealSetup(k recordKind) error {
	st, at := r.next, k.prefix()
	pairs, hasSetup := tree.Get(st.plugins, at)
	if !hasSetup {
		return nil
	}
	u, err := openSetup(pairs, r.theirs)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	st.plugins = tree.Put(st.plugins, at, u.pairs(r.current.seal))
	return nil
}
