package raftstore

import (
	"errors"
	"syscall"
	"testing"
)

func TestFailedLockIsNotAnotherNode(t *testing.T) {
	if err := explainLockFailure("lock", syscall.ENOLCK); !errors.Is(err, syscall.ENOLCK) || errors.Is(err, ErrInUse) {
		t.Errorf("got %v, want the error of the system call", err)
	}
}
