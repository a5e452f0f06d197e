package disk

import (
	"syscall"
	"testing"
)

func TestDiskSpaceIsCountedInFragments(t *testing.T) {
	for name, st := range map[string]syscall.Statfs_t{
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096, Bavail: 200 << 8, Blocks: 10 << 18},
		"no fragment size": {Bsize: 4096, Bavail: 200 << 8, Blocks: 10 << 18},
	} {
		if free, size := diskSpace(&st); free != 200<<20 || size != 10<<30 {
			t.Errorf("%s: got %d of %d bytes free, want 200 MB of 10 GB", name, free, size)
		}
	}
}
