package packetid

import (
	"maps"
	"math/rand/v2"
	"testing"
	"time"
	"unsafe"
)

// The table of identifiers against a map: those that a client counts up, some of them by chance, many and few.
func TestAwaitingRel(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	var table *AwaitingRel
	model := map[uint16]int64{}
	next := uint16(0)
	for i := range 400_000 {
		id := uint16(1 + r.IntN(300))
		if r.IntN(4) > 0 {
			next = next%65535 + 1
			id = next
		}
		most := 1 + i/1000%100
		if known := table.Has(id); known != (model[id] != 0) {
			t.Fatalf("identifier %d: got %v", id, known)
		}
		if len(model) < most || table.Has(id) {
			if !table.Has(id) {
				table = table.Put(id, int64(i+1)*tick)
				model[id] = int64(i+1) * tick
			}
		}
		for old := range model {
			if len(model) < most {
				break
			}
			if !table.Remove(old) || table.Remove(old) {
				t.Fatalf("identifier %d is not removed once", old)
			}
			delete(model, old)
		}
		if table.Len() != len(model) {
			t.Fatalf("%d identifiers, want %d", table.Len(), len(model))
		}
		if i%100 == 0 && !maps.Equal(maps.Collect(table.All()), model) {
			t.Fatalf("got %v, want %v", maps.Collect(table.All()), model)
		}
	}
}

// A client of 3.x may have all identifiers open at once. On its next connection those count that come there.
func TestAllAwaited(t *testing.T) {
	const identifiers = 65535
	var table *AwaitingRel
	came := map[uint16]int64{}
	for i := range identifiers {
		id, at := uint16(1+i*7%identifiers), 1e18+int64(i)*int64(time.Millisecond)
		came[id] = at
		table = table.Put(id, at)
	}
	if size := len(table.table.slots) * int(unsafe.Sizeof(table.table.slots[0])); table.Len() != identifiers || size > 8*(identifiers+1) {
		t.Errorf("%d identifiers take %d bytes", table.Len(), size)
	}
	for id, at := range table.All() {
		if late := at - came[id]; late < 0 || late >= tick {
			t.Fatalf("identifier %d is %v late", id, time.Duration(late))
		}
	}
	if table.Here() != identifiers {
		t.Errorf("%d count, want all", table.Here())
	}
	table.Attach()
	for id := range uint16(identifiers) {
		if !table.Remove(id+1) || table.Remove(id+1) || table.Has(id+1) {
			t.Fatalf("identifier %d is not removed once", id+1)
		}
		if id%3 == 0 {
			table.Put(id+1, 1e18)
		}
	}
	if table.Len() != identifiers/3 || table.Here() != identifiers/3 {
		t.Errorf("%d identifiers are left, %d of this connection, want %d", table.Len(), table.Here(), identifiers/3)
	}
}
