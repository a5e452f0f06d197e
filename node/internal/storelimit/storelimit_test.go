package storelimit

import (
	"math/rand/v2"
	"os"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

func TestStoreLimitAtStart(t *testing.T) {
	for _, c := range []struct {
		name                           string
		last, share, live, files, want int64 // in MB
	}{
		{name: "an empty store follows its share", last: 3072, share: 1024, want: 1024},
		{name: "a larger disk or fewer copies", last: 1024, share: 3072, live: 800, want: 3072},
		{name: "a join keeps room for the queues", last: 3072, share: 1024, live: 1150, want: 2496},
		{name: "a join keeps the limit of a full store", last: 3072, share: 1024, live: 2450, want: 3072},
		{name: "garbage does not fill the store", last: 3072, share: 1024, live: 100, files: 1280, want: 1792},
		{name: "a restart does not raise the limit of a full store", last: 1024, share: 1024, live: 960, files: 1000, want: 1024},
		{name: "a configured limit becomes automatic", last: 200 << 10, share: 8192, live: 50 << 10, want: 100<<10 + 192},
		{name: "the record of a higher limit is lost", last: 1024, share: 1024, live: 2048, want: 4288},
	} {
		content := storeContent{live: c.live << 20, files: c.files << 20, segment: 32 << 20}
		if got := firstStoreLimit(c.last<<20, c.share<<20, content); got != c.want<<20 {
			t.Errorf("%s: got %d MB, want %d MB", c.name, got>>20, c.want)
		}
	}
}

func TestAutomaticShareOfTheStore(t *testing.T) {
	for _, c := range []struct {
		name                         string
		least, ofDisks, memory, want int64 // in MB
	}{
		{"a large disk", 8192, 38 << 10, 4096, 38 << 10},
		{"little memory", 8192, 38 << 10, 256, 25600},
		{"very little memory", 8192, 38 << 10, 64, 8192},
		{"unknown memory", 8192, 38 << 10, 0, 38 << 10},
		{"a copy on a small or unknown disk", 8192, 0, 4096, 8192},
	} {
		if got := autoStoreShare(c.least<<20, c.ofDisks<<20, c.memory<<20); got != c.want<<20 {
			t.Errorf("%s: got %d MB, want %d MB", c.name, got>>20, c.want)
		}
	}
}

// disks is a file system on which each directory is on a disk of the given size.
type disks struct {
	store.FS
	sizes map[string]int64
}

func (d disks) Space(dir string) (free, size int64, err error) {
	return d.sizes[dir], d.sizes[dir], nil
}

// A lower limit than that of earlier releases would drop queued messages at the upgrade.
func TestStoreOnASmallDiskOfItsOwnKeepsItsLimit(t *testing.T) {
	dir := datadir.Dir{Path: t.TempDir()}
	l := New(Options{Dir: dir, FS: disks{sizes: map[string]int64{dir.Path: 250 << 30, dir.File(datadir.StoreDir): 2 << 30}}})
	if _, size := l.diskSpace(); size != 250<<30 {
		t.Errorf("the limit follows a disk of %d GB, want that of the data directory", size>>30)
	}
}

func TestStoreLimitFallsOnlyWithRoomToSpare(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	limit := int64(minAutoStoreBytes)
	for range 10_000 {
		c := storeContent{live: r.Int64N(limit) * 4 / 5, segment: 32 << 20}
		last, share := limit, minAutoStoreBytes*(1+r.Int64N(8))
		limit = nextStoreLimit(last, share, c)
		capacity := limit - 2*c.segment
		switch {
		case limit < share || limit > max(last, share):
			t.Fatalf("the limit went from %d to %d with a share of %d", last, limit, share)
		case limit < last && c.live > capacity/2:
			t.Fatalf("the limit fell from %d to %d with %+v", last, limit, c)
		case firstStoreLimit(limit, share, c) != limit:
			t.Fatalf("a restart changes the limit %d with a share of %d and %+v", limit, share, c)
		}
	}
}

func TestStoreLimitFile(t *testing.T) {
	d, intact := datadir.Dir{Path: t.TempDir()}, formatStoreLimit(3<<30)
	for content, want := range map[string]bool{intact: true, "1" + intact[1:]: false, intact[:5]: false, "": false} {
		testkit.Must(t, os.WriteFile(d.File(datadir.StoreLimitFile), []byte(content), 0o600))
		if limit, ok := readStoreLimit(d); ok != want || ok && limit != 3<<30 {
			t.Errorf("%q: got %d, %v", content, limit, ok)
		}
	}
}
