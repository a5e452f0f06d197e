package hashtree

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

type row struct {
	key     string
	changed hlc.Timestamp
	place   int32
}

func (r *row) Key() string            { return r.key }
func (r *row) Changed() hlc.Timestamp { return r.changed }
func (r *row) Size() int              { return len(r.key) }
func (r *row) Expired(int64) bool     { return false }
func (r *row) Place() *int32          { return &r.place }

// The sums of a tree are those of what it holds, however that came there, and tombstones stay within their bound.
func TestTree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New[*row]()
		l.limit = 20 * (tombstoneSize + 1)
		live, last := map[string]*row{}, hlc.Timestamp{}
		for range rapid.IntRange(0, 300).Draw(t, "steps") {
			key := fmt.Sprintf("%c", 'a'+rapid.IntRange(0, 49).Draw(t, "key"))
			last = hlc.Timestamp{Time: last.Time + 1, Node: uint64(rapid.IntRange(0, 3).Draw(t, "node"))}
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0, 1:
				now := &row{key: key, changed: last}
				l.Replace(live[key], now)
				live[key] = now
			case 2:
				l.Replace(live[key], nil)
				delete(live, key)
				_, over := l.Delete(key, last)
				for _, x := range over {
					if x.Deleted.Compare(l.floor) > 0 {
						t.Fatalf("%+v is forgotten, and the floor is %+v", x, l.floor)
					}
				}
			case 3:
				if c := l.Due(last.At() + int64(TombstoneTime)); c != nil {
					l.Forget(c)
				}
			}
		}
		var sums [Buckets]uint64
		entries, bytes := 0, 0
		for i := range Leaves {
			sum := uint64(0)
			list := l.Entries(i, -int64(TombstoneTime))
			for _, x := range list {
				if s := l.Deleted(x.Key); x.Deleted && s != x.Changed || !x.Deleted && live[x.Key].changed != x.Changed {
					t.Fatalf("%+v is not what it should be", x)
				}
				if x.Deleted {
					bytes += tombstoneSize + len(x.Key)
				}
				sum += portion(x.Hash, x.Changed)
				entries++
			}
			if sum != l.LeafSums(i / BucketLeaves)[i%BucketLeaves] {
				t.Fatalf("leaf %d has another sum", i)
			}
			sums[i/BucketLeaves] += sum
			if told, ok := ReadEntries(AppendEntries(nil, list), i); !ok || len(told) != len(list) {
				t.Fatalf("leaf %d is not read as it was written", i)
			}
		}
		if sums != l.BucketSums() || entries != len(live)+len(l.tombstones) || len(l.oldest) != len(l.tombstones) || bytes != l.bytes || bytes > l.limit {
			t.Fatalf("%d entries of %d rows and %d tombstones in %d bytes, or other sums", entries, len(live), len(l.tombstones), l.bytes)
		}
	})
}
