package store

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// The table holds the same pages as a map, for sessions with few and with many, and never keeps the caller's data.
func TestPageTable(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		table, want := newPageTable(), map[pageKey]engine.StoredPage{}
		for at := range engine.Position(2000) {
			session := r.Uint64N(4)
			key := pageKey{session, r.Uint64N(1 + session*maxListedPages)}
			if r.IntN(2) == 0 {
				table.remove(key.session, key.id)
				delete(want, key)
				continue
			}
			p := engine.StoredPage{Session: key.session, ID: key.id, Position: at + 1, Data: fmt.Append(nil, at)}
			want[key], p.Data = p, fmt.Append(nil, at)
			table.put(p)
			clear(p.Data)
		}
		pages, got := table.take(), map[pageKey]engine.StoredPage{}
		for _, p := range pages {
			got[pageKey{p.Session, p.ID}] = p
		}
		if len(pages) != len(want) || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, pages, want)
		}
	}
}
