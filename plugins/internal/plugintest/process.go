package plugintest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// starting is how long a program may take to be ready on a busy machine.
const starting = 2 * time.Minute

// Process is a server of another program, such as a database, that a test runs. It ends with the
// test.
type Process struct {
	t     testing.TB
	cmd   *exec.Cmd
	ready func() error
	out   strings.Builder // read when the process has ended
	over  chan struct{}
}

// Run starts a program and waits until ready says nil.
func Run(t testing.TB, ready func() error, program string, args ...string) *Process {
	t.Helper()
	return RunCommand(t, ready, exec.Command(program, args...))
}

// RunCommand is Run for a program that needs a folder, a user or an environment of its own.
func RunCommand(t testing.TB, ready func() error, c *exec.Cmd) *Process {
	t.Helper()
	p := &Process{t: t, ready: ready, cmd: c}
	p.start()
	t.Cleanup(p.Stop)
	return p
}

func (p *Process) start() {
	p.t.Helper()
	p.out.Reset()
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.out
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	over := make(chan struct{})
	p.over = over
	go func() {
		_ = p.cmd.Wait() // how it ended is in what it has written
		close(over)
	}()
	deadline := time.Now().Add(starting)
	for {
		err := p.ready()
		if err == nil {
			return
		}
		select {
		case <-over:
			p.t.Fatalf("%s has ended: %s", p.cmd.Path, p.out.String())
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			p.Stop()
			p.t.Fatalf("%s is not ready: %v\n%s", p.cmd.Path, err, p.out.String())
		}
	}
}

// Stop kills the process, if it runs, and waits for its end.
func (p *Process) Stop() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.over
}

// Start starts it again after Stop.
func (p *Process) Start() {
	p.t.Helper()
	old := p.cmd
	p.cmd = exec.Command(old.Path, old.Args[1:]...)
	p.cmd.Dir, p.cmd.Env, p.cmd.SysProcAttr = old.Dir, old.Env, old.SysProcAttr
	p.start()
}

// Pause has the process hang: the system accepts connections for it, and nobody is answered.
func (p *Process) Pause() {
	p.t.Helper()
	p.signal(syscall.SIGSTOP)
	Eventually(p.t, func() error { // its threads stop one after the other
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.cmd.Process.Pid))
		for _, name := range tasks {
			if text, err := os.ReadFile(name); err == nil && !strings.Contains(string(text), ") T ") {
				return fmt.Errorf("%s has not stopped", p.cmd.Path)
			}
		}
		return nil
	})
}

// Resume has it go on.
func (p *Process) Resume() { p.signal(syscall.SIGCONT) }

func (p *Process) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// Dialed is a ready for Run: somebody listens there.
func Dialed(network, address string) func() error {
	return func() error {
		c, err := net.DialTimeout(network, address, time.Second)
		if err != nil {
			return fmt.Errorf("dial: %w", err)
		}
		return c.Close()
	}
}

// Eventually waits until ask says nil.
func Eventually(t testing.TB, ask func() error) {
	t.Helper()
	err := errors.New("not asked")
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if err = ask(); err == nil {
			return
		}
	}
	t.Fatal(err)
}
