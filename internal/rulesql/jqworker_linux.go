package rulesql

import (
	"syscall"

	"github.com/prometheus/procfs"
)

// executable returns a path of this program that stays valid when an upgrade replaces its file.
func executable() (string, error) { return "/proc/self/exe", nil }

// limitMemory lets the address space of this process grow by n bytes. A limit on its data would not do, because the kernel
// does not apply that to address space that the Go runtime has reserved before.
func limitMemory(n uint64) error {
	self, err := procfs.Self()
	if err != nil {
		return err
	}
	memory, err := self.Statm()
	if err != nil {
		return err
	}
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_AS, &limit); err != nil {
		return err
	}
	const slack = 8 << 20 // for the runtime's own tables, because the heap grows in steps of 64 MiB
	limit.Cur = min(limit.Cur, memory.SizeBytes()+n+slack)
	return syscall.Setrlimit(syscall.RLIMIT_AS, &limit)
}
