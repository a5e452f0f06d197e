package testkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// tailInErrors is how much of a process's output an error quotes.
const tailInErrors = 8 << 10

// Process is a child process whose output is recorded.
type Process struct {
	Cmd            *exec.Cmd
	Output         Log // both streams
	Stdout, Stderr Log

	done chan struct{}
}

// Launch starts cmd. Writers that cmd already has get the output too. The caller must end the process.
func Launch(cmd *exec.Cmd) (*Process, error) {
	defer dog.hasProgressed.Store(true)
	p := &Process{Cmd: cmd, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = tee(io.MultiWriter(&p.Stdout, &p.Output), cmd.Stdout), tee(io.MultiWriter(&p.Stderr, &p.Output), cmd.Stderr)
	cmd.WaitDelay = 10 * time.Second // a grandchild may keep the pipes open
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.done)
		_ = cmd.Wait() // ProcessState and the output say how it ended
	}()
	return p, nil
}

// tee returns a writer to w and to also, which may be nil.
func tee(w, also io.Writer) io.Writer {
	if also == nil {
		return w
	}
	return io.MultiWriter(w, also)
}

// Start starts cmd, and kills it when the test ends.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	watchChildren(t)
	p, err := Launch(cmd)
	Must(t, err)
	t.Cleanup(p.Kill)
	return p
}

// Serve starts a server and waits until ready returns nil. It kills the server when the test ends.
func Serve(t testing.TB, cmd *exec.Cmd, ready func() error) *Process {
	t.Helper()
	p := Start(t, cmd)
	Must(t, p.Await(ready))
	return p
}

// Listening returns a check that succeeds when the address accepts connections.
func Listening(network, address string) func() error {
	return func() error {
		conn, err := net.DialTimeout(network, address, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// Run runs cmd to its end and returns its output. It ends the test if the command fails.
func Run(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	dog.hasProgressed.Store(true)
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// Done is closed when the process has exited and all of its output is recorded.
func (p *Process) Done() <-chan struct{} { return p.done }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// ErrExited reports that a process exited while it was expected to run.
var ErrExited = errors.New("the process has exited")

// Await polls until ready returns nil. It fails at once with [ErrExited] if the process exits first.
func (p *Process) Await(ready func() error) error {
	return p.explain(Poll(context.Background(), Timeout, func() error {
		exited := p.Exited() // read first, so that ready sees the last words of a process that exits now
		err := ready()
		if err != nil && exited {
			return Final(fmt.Errorf("%w (%s): %w", ErrExited, p.Cmd.ProcessState, err))
		}
		return err
	}))
}

// Match waits until a log of the process matches the regular expression. It returns the last group of the match, or
// the whole match if there is no group.
func (p *Process) Match(log *Log, expr string) (string, error) {
	re := regexp.MustCompile(expr)
	var found string
	err := p.Await(func() error {
		m := re.FindStringSubmatch(log.String())
		if m == nil {
			return fmt.Errorf("no output matches %s", expr)
		}
		found = m[len(m)-1]
		return nil
	})
	return found, err
}

// Address waits until a Lacewing process logs the address of a listener, such as "mqtt:tcp external".
func (p *Process) Address(listener string) (string, error) {
	return p.Match(&p.Output, `listener="`+regexp.QuoteMeta(listener)+`" address=(\S+)\s`)
}

// Wait waits for the process to exit and returns its exit code. It kills a process that does not exit in time.
func (p *Process) Wait() (int, error) {
	select {
	case <-p.done:
		return p.Cmd.ProcessState.ExitCode(), nil
	case <-time.After(Timeout):
		p.Kill()
		return -1, p.explain(fmt.Errorf("still running after %v", Timeout))
	}
}

// Stop sends SIGTERM. It fails unless the process was running and exits with code 0.
func (p *Process) Stop() error {
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return p.explain(err)
	}
	code, err := p.Wait()
	if err == nil && code != 0 {
		return p.explain(fmt.Errorf("%s after SIGTERM", p.Cmd.ProcessState))
	}
	return err
}

// Kill ends the process as a crash does and waits for it. It does nothing if the process has exited.
func (p *Process) Kill() {
	_ = p.Cmd.Process.Kill() // fails only if it has exited
	<-p.done
}

// explain adds the program's name and the end of its output to an error.
func (p *Process) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w\n%s", filepath.Base(p.Cmd.Path), err, p.Output.Tail(tailInErrors))
}
