//go:build integration && linux

package durability

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/lacewing-mqtt/lacewing/conformance/durability/lossyfs"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A readFault returns the error for a read of the bytes from one offset up to another, or 0.
type readFault func(inode uint64, from, to int) syscall.Errno

// faultyNode passes everything to a real directory, except for some reads.
type faultyNode struct {
	*fs.LoopbackNode
	fault  readFault
	direct sync.Map // its keys are the handles that bypass the page cache
}

func (n *faultyNode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &faultyNode{LoopbackNode: child.(*fs.LoopbackNode), fault: n.fault}
}

func (n *faultyNode) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	f, fuseFlags, errno := n.LoopbackNode.Open(ctx, flags&^syscall.O_DIRECT) // the buffers of FUSE are not aligned
	if flags&syscall.O_DIRECT != 0 {
		n.direct.Store(f, true)
	}
	return f, fuseFlags, errno
}

func (n *faultyNode) Read(ctx context.Context, f fs.FileHandle, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	errno := n.fault(n.StableAttr().Ino, int(off), int(off)+len(b))
	if _, isDirect := n.direct.Load(f); !isDirect && errno == syscall.ENODATA {
		errno = syscall.EIO // only a direct read of a real disk reports a medium error as such
	}
	if errno != 0 {
		return nil, errno
	}
	return f.(fs.FileReader).Read(ctx, b, off)
}

// withFault calls use while the data directory is on a faulty disk.
func (x *installation) withFault(t *testing.T, fault readFault, use func()) {
	healthy := x.Dir
	root, err := fs.NewLoopbackRoot(healthy)
	testkit.Must(t, err)
	x.Dir = t.TempDir()
	server, err := fs.Mount(x.Dir, &faultyNode{LoopbackNode: root.(*fs.LoopbackNode), fault: fault}, &fs.Options{
		DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH,
	})
	testkit.Must(t, err)
	defer func() {
		x.Kill()
		x.Dir = healthy
		testkit.Must(t, server.Unmount())
	}()
	use()
}

// failBlocks returns a fault for the blocks of a file that the other kinds of damage change.
func failBlocks(t *testing.T, path string, errno syscall.Errno) readFault {
	const block = 4096
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.Must(t, os.Link(path, filepath.Join(t.TempDir(), "link"))) // no new file may get the inode
	var stat syscall.Stat_t
	testkit.Must(t, syscall.Stat(path, &stat))
	offsets := victims(content)
	return func(inode uint64, from, to int) syscall.Errno {
		if inode == stat.Ino && slices.ContainsFunc(offsets, func(at int) bool { return from/block <= at/block && at/block*block < to }) {
			return errno
		}
		return 0
	}
}

// TestUnreadableFiles is the part of TestDamagedFiles that needs a disk with read errors.
func TestUnreadableFiles(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	if err := lossyfs.Available(); err != nil {
		testkit.Unavailable(t, "FUSE is not available: "+err.Error())
	}
	original := newInstallation(t)
	losesNothing := func(t *testing.T, x *installation, fault readFault, name string) {
		x.withFault(t, fault, func() {
			if _, err := x.start(); err != nil && !strings.Contains(x.Process.Output.String(), name) {
				t.Errorf("the error does not name the file: %v", err)
			}
			x.Kill()
			_ = x.Ctl("store", "repair").Run() // it fails if it needs the file
		})
		x.expect(t, starts)
	}
	for _, k := range fileKinds {
		t.Run(filepath.Base(k.pattern)+" unreadable", func(t *testing.T) {
			x := original.clone(t)
			x.withFault(t, failBlocks(t, x.find(k.pattern), syscall.ENODATA), func() { x.expect(t, k.unreadable) })
		})
		t.Run(filepath.Base(k.pattern)+" forbidden", func(t *testing.T) {
			x := original.clone(t)
			path := x.find(k.pattern)
			losesNothing(t, x, failBlocks(t, path, syscall.EACCES), filepath.Base(path))
		})
	}
	t.Run("disk unavailable", func(t *testing.T) {
		losesNothing(t, original.clone(t), func(uint64, int, int) syscall.Errno { return syscall.EIO }, "format")
	})
}
