package testkit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// exitVar makes the test binary a server that exits with this code on SIGTERM.
const exitVar = "TESTKIT_EXIT_CODE"

func TestMain(m *testing.M) {
	code, err := strconv.Atoi(os.Getenv(exitVar))
	if err != nil {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	fmt.Println(`listener="mqtt:tcp external" address=127.0.0.1:1883`)
	<-ctx.Done()
	stop()
	fmt.Fprintln(os.Stderr, "last words")
	os.Exit(code)
}

func server(t *testing.T, exitCode string) *Process {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), exitVar+"="+exitCode)
	p := Start(t, cmd)
	if got, err := p.Address("mqtt:tcp external"); err != nil || got != "127.0.0.1:1883" {
		t.Fatalf("got address %q, %v", got, err)
	}
	return p
}

func TestStop(t *testing.T) {
	p := server(t, "0")
	Must(t, p.Stop())
	if p.Stderr.String() != "last words\n" || strings.Contains(p.Stdout.String(), "last words") {
		t.Errorf("got stdout %q and stderr %q", &p.Stdout, &p.Stderr)
	}
	if p.Stop() == nil {
		t.Error("stopping a process that has exited is not an error")
	}
	if err := server(t, "3").Stop(); err == nil || !strings.Contains(err.Error(), "last words") {
		t.Errorf("exit code 3: got %v, want an error with the output", err)
	}
}

func TestAwaitEndsWithTheProcess(t *testing.T) {
	p := server(t, "0")
	p.Kill()
	if _, err := p.Match(&p.Output, "never printed"); !errors.Is(err, ErrExited) {
		t.Errorf("got %v, want ErrExited", err)
	}
	if _, err := p.Match(&p.Output, "listener"); err != nil {
		t.Errorf("output from before the exit: %v", err)
	}
}
