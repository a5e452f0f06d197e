//go:build unix

package testkit

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Pause suspends the process. The kernel still accepts connections for it, but nothing is answered.
//
// On a busy machine the threads go on for a while after the signal, so Pause waits for each where /proc shows them.
func (p *Process) Pause() error {
	if err := p.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return p.explain(err)
	}
	return p.Await(func() error {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid)) // the pattern is valid
		for _, name := range threads {
			if stat, err := os.ReadFile(name); err == nil && !bytes.Contains(stat, []byte(") T ")) {
				return fmt.Errorf("a thread has not stopped: %s", stat)
			}
		}
		return nil
	})
}

// Resume continues a paused process.
func (p *Process) Resume() error { return p.explain(p.Cmd.Process.Signal(syscall.SIGCONT)) }

// lock takes an exclusive lock that other processes respect. Closing the file releases it.
func lock(f *os.File) error {
	for {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != syscall.EINTR {
			return err
		}
	}
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
