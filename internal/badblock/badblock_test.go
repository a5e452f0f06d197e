package badblock

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

type readerFunc func(b []byte, off int64) (int, error)

func (f readerFunc) ReadAt(b []byte, off int64) (int, error) { return f(b, off) }

func TestFill(t *testing.T) {
	const forever, written = time.Hour, 6 * Size
	content := append(bytes.Repeat([]byte("abc"), written/3), make([]byte, 2*Size+10)...)
	for name, c := range map[string]struct {
		from, to int64 // the bytes that fail
		lasts    time.Duration
		fault    error
		damaged  []int64
		err      error
	}{
		"one block":               {2 * Size, 3 * Size, forever, syscall.EIO, []int64{2 * Size}, nil},
		"the first blocks":        {0, 3 * Size, forever, syscall.EIO, []int64{0, Size, 2 * Size}, nil},
		"one block, briefly":      {Size, 2 * Size, 100 * time.Millisecond, syscall.EIO, nil, nil},
		"the disk, briefly":       {0, 9 * Size, 100 * time.Millisecond, syscall.EIO, nil, nil},
		"the disk":                {0, 9 * Size, forever, syscall.EIO, nil, ErrUnavailable},
		"all but unwritten space": {0, written, forever, syscall.EIO, nil, ErrUnavailable},
		"no permission":           {Size, 2 * Size, forever, syscall.EACCES, nil, syscall.EACCES},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			began := time.Now()
			f := File{Path: name, Size: int64(len(content)), ReaderAt: readerFunc(func(b []byte, off int64) (int, error) {
				if off < c.to && off+int64(len(b)) > c.from && time.Since(began) < c.lasts {
					return 0, c.fault
				}
				return copy(b, content[off:]), nil
			})}
			const off = 100
			got, want := make([]byte, 4*Size), slices.Clone(content)
			damaged, err := f.Fill(got, off)
			if !slices.Equal(damaged, c.damaged) || !errors.Is(err, c.err) {
				t.Fatalf("%s: got %v and %v, want %v and %v", name, damaged, err, c.damaged, c.err)
			}
			for _, at := range damaged {
				copy(want[at:], bytes.Repeat([]byte{filler}, Size))
			}
			if err == nil && !bytes.Equal(got, want[off:][:len(got)]) {
				t.Errorf("%s: the content is wrong", name)
			}
		})
	}
}
