package servertest

import (
	"os/exec"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Process is another project's server, such as a database, that a test can stop and start again.
type Process struct {
	t       testing.TB
	ready   func() error
	current *testkit.Process
}

// Run starts a program and waits until ready returns nil. The program is killed when the test ends.
func Run(t testing.TB, ready func() error, program string, args ...string) *Process {
	t.Helper()
	return RunCommand(t, ready, exec.Command(program, args...))
}

// RunCommand is Run for a program that needs its own directory, user or environment.
func RunCommand(t testing.TB, ready func() error, cmd *exec.Cmd) *Process {
	t.Helper()
	return &Process{t: t, ready: ready, current: testkit.Serve(t, cmd, ready)}
}

// Stop kills the server if it is running.
func (p *Process) Stop() { p.current.Kill() }

// Start starts the server again after Stop.
func (p *Process) Start() {
	p.t.Helper()
	old := p.current.Cmd
	cmd := exec.Command(old.Path, old.Args[1:]...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = old.Dir, old.Env, old.SysProcAttr
	p.current = testkit.Serve(p.t, cmd, p.ready)
}

// Pause makes the server hang: connections are accepted, but nothing is answered.
func (p *Process) Pause() {
	p.t.Helper()
	testkit.Must(p.t, p.current.Pause())
}

// Resume continues a paused server.
func (p *Process) Resume() {
	p.t.Helper()
	testkit.Must(p.t, p.current.Resume())
}
