package raftstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// clientListKind is a pseudo-kind of credentials. The ID of a row names a
// home, its term and a node. The salt is a ClientList.
const clientListKind = "$clients"

// maxListedClients keeps a row below maxRecord.
const maxListedClients = 2_000_000

// A ClientList says which clients have a session in one copy of a home that is down. It consists of the Unix time of its
// creation in 8 bytes, and a sorted hash of 4 bytes for each client ID.
type ClientList []byte

func hashClient(id string) uint32 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint32(sum[:])
}

// Created returns when the list was made.
func (l ClientList) Created() time.Time { return time.Unix(int64(binary.BigEndian.Uint64(l)), 0) }

// MayHave is true for each client on the list, and for fewer than one in 2,000 others.
func (l ClientList) MayHave(clientID string) bool {
	want, hashes := hashClient(clientID), l[8:]
	_, found := sort.Find(len(hashes)/4, func(i int) int { return cmp.Compare(want, binary.BigEndian.Uint32(hashes[4*i:])) })
	return found
}

func clientListID(h Home, node string) string { return fmt.Sprint(h.ID, " ", h.Term, " ", node) }

// PutClientList records the clients in this node's copy of a home. Error: [ErrInvalid] if there are too many.
func (s *Store) PutClientList(ctx context.Context, h Home, clientIDs []string) error {
	hashes := make([]uint32, len(clientIDs))
	for i, id := range clientIDs {
		hashes[i] = hashClient(id)
	}
	slices.Sort(hashes)
	if hashes = slices.Compact(hashes); len(hashes) > maxListedClients {
		return invalid("more than %d clients", maxListedClients)
	}
	list := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Unix()))
	for _, hash := range hashes {
		list = binary.BigEndian.AppendUint32(list, hash)
	}
	c := Credential{Kind: clientListKind, ID: clientListID(h, s.NodeID()), Salt: list}
	return s.do(ctx, cmdPutCredential, putCredential{Cred: c, Max: tree.Len(s.fsm.view().creds) + maxHomes}) // a full table must not prevent it
}

// ClientList returns what a node has recorded about its copy of a home, in the home's current term.
func (v View) ClientList(h Home, node string) (ClientList, bool) {
	c, found := v.Credential(clientListKind, clientListID(h, node))
	return c.Salt, found && len(c.Salt) >= 8
}

// SweepClientLists deletes all lists except those of the homes that are down.
func (s *Store) SweepClientLists(ctx context.Context) (err error) {
	v := s.View()
	v.EachCredential(clientListKind, "", func(c Credential) bool {
		id, _, _ := strings.Cut(c.ID, " ")
		h, _ := v.Home(id)
		if _, up := v.HomeLiveness().Up[id]; !up && h.Replicated() && strings.HasPrefix(c.ID, clientListID(h, "")) {
			return true
		}
		if err = s.DeleteCredential(ctx, clientListKind, c.ID); errors.Is(err, ErrNotFound) {
			err = nil
		}
		return err == nil
	})
	return err
}
