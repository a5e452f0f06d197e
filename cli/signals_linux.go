package cli

import (
	"syscall"
	"unsafe"
)

// ignoreLogSignal keeps a node alive that is told to reopen its log as mosquitto is, with SIGRTMIN. The log follows a rotation without a
// signal. Go ignores musl's SIGRTMIN, but package signal can neither handle nor ignore that of glibc.
func ignoreLogSignal() {
	const glibcRTMIN, ignore, maskBytes = 34, 1, 8
	action := [8]uintptr{ignore}                                                                                              // a struct sigaction begins with the handler
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, glibcRTMIN, uintptr(unsafe.Pointer(&action)), 0, maskBytes, 0, 0) // it fails only on MIPS
}
