package host

import "golang.org/x/sys/unix"

func machineMemory() uint64 {
	size, _ := unix.SysctlUint64("hw.memsize") // 0 means unknown
	return size
}
