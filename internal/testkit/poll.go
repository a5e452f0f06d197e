package testkit

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Polling starts fast, because most conditions hold almost at once, and slows down to leave the CPU to the code under test.
const firstInterval, lastInterval = 500 * time.Microsecond, 25 * time.Millisecond

// ErrNotYet is what a check returns when it has nothing more specific to say.
var ErrNotYet = errors.New("the condition is false")

// Final marks an error after which polling is pointless. [Poll] returns it at once.
func Final(err error) error { return finalError{err} }

type finalError struct{ error }

// Poll calls check until it returns nil. When the timeout passes or ctx ends, Poll returns the last error of check.
// The last call begins after the deadline, so a stalled test process cannot miss a condition that came true in time.
func Poll(ctx context.Context, timeout time.Duration, check func() error) error {
	defer dog.hasProgressed.Store(true)
	deadline := time.Now().Add(timeout)
	for interval := firstInterval; ; interval = min(2*interval, lastInterval) {
		expired := time.Now().After(deadline)
		err := check()
		if final, ok := errors.AsType[finalError](err); ok {
			return final.error
		}
		switch {
		case err == nil:
			return nil
		case expired:
			return fmt.Errorf("not within %v: %w", timeout, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(interval):
		}
	}
}

// Eventually waits until the condition is true. what describes the condition in the failure message.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	Within(t, Timeout, what, condition)
}

// Within is [Eventually] for a condition whose deadline is part of what the test asserts.
func Within(t testing.TB, timeout time.Duration, what string, condition func() bool) {
	t.Helper()
	// Not t.Context: it is already canceled when cleanup functions poll.
	if err := Poll(context.Background(), timeout, Check(condition)); err != nil {
		t.Fatalf("not within %v: %s", timeout, what)
	}
}

// Retry waits until check returns nil, and otherwise ends the test with its last error.
func Retry(t testing.TB, check func() error) {
	t.Helper()
	Must(t, Poll(context.Background(), Timeout, check))
}

// Check turns a condition into a check for [Poll].
func Check(condition func() bool) func() error {
	return func() error {
		if !condition() {
			return ErrNotYet
		}
		return nil
	}
}
