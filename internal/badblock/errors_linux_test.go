package badblock

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestErrorsOfTheBlockLayer(t *testing.T) {
	content := bytes.Repeat([]byte("abcd"), 2*Size)
	for name, c := range map[string]struct {
		cached, direct syscall.Errno
		wholeDisk      bool
		isDamage       bool
	}{
		"medium error":                   {syscall.EIO, syscall.ENODATA, false, true},
		"medium error through the cache": {syscall.ENODATA, syscall.ENODATA, false, true},
		"failed integrity check":         {syscall.EIO, syscall.EILSEQ, false, true},
		"medium error everywhere":        {syscall.EIO, syscall.ENODATA, true, false},
		"timeout":                        {syscall.EIO, syscall.ETIMEDOUT, false, false},
		"timeout through the cache":      {syscall.ETIMEDOUT, syscall.ETIMEDOUT, false, false},
		"failed transport":               {syscall.EIO, syscall.ENOLINK, false, false},
		"failed target":                  {syscall.EIO, syscall.EREMOTEIO, false, false},
		"device offline":                 {syscall.EIO, syscall.ENODEV, true, false},
		"no kernel memory":               {syscall.EIO, syscall.ENOMEM, false, false},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			f := File{Path: name, Size: int64(len(content)), ReaderAt: readerFunc(func(b []byte, off int64) (int, error) {
				isAffected := c.wholeDisk || off < 3*Size && off+int64(len(b)) > 2*Size
				switch {
				case !isAffected:
					return copy(b, content[off:]), nil
				case len(b) == Size: // only direct reads have this size
					return 0, c.direct
				}
				return 0, c.cached
			})}
			damaged, err := f.Fill(make([]byte, 4*Size), 0)
			wantDamaged, wantErr := []int64(nil), ErrUnavailable
			if c.isDamage {
				wantDamaged, wantErr = []int64{2 * Size}, nil
			}
			if !slices.Equal(damaged, wantDamaged) || !errors.Is(err, wantErr) {
				t.Errorf("%s: got %v and %v, want %v and %v", name, damaged, err, wantDamaged, wantErr)
			}
		})
	}
}
