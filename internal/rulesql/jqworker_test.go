package rulesql

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// Variables are initialized before init starts the worker, like the packages of a program that embeds the broker.
var _ = func() bool {
	if os.Args[0] != jqWorkerName {
		return false
	}
	switch os.Getenv("TEST_HOST_PROGRAM") {
	case "prints":
		fmt.Println("connected to the database")
	case "exits":
		fmt.Fprintln(os.Stderr, "the port is in use")
		os.Exit(7)
	}
	return true
}()

func TestWorkerInAnotherProgram(t *testing.T) {
	call := func(behavior string) error {
		t.Setenv("TEST_HOST_PROGRAM", behavior)
		StopIdleWorkers()
		_, _, err := callJQ(jqCall{".", IntValue(1), time.Minute, 1000})
		return err
	}
	if err := call("prints"); err != nil {
		t.Errorf("a program that prints: %v", err)
	}
	err := call("exits")
	if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), `(exit status 7): "the port is in use"`) {
		t.Errorf("a program that exits: got %v", err)
	}
}
