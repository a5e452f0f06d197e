package raftstore

import (
	"errors"
	"fmt"
)

// Errors of writes. The first group is a refusal that was decided in the order
// of the log, or by a check of the arguments; nothing has changed. After one of
// the second group the write may or may not have been done, and repeating it
// is harmless.
var (
	ErrExists   = errors.New("already exists")
	ErrNotFound = errors.New("not found")
	ErrLimit    = errors.New("too many")
	ErrInvalid  = errors.New("not valid")

	ErrNoLeader  = errors.New("the cluster has no leader")
	ErrNotLeader = errors.New("another node leads the cluster")
	ErrClosed    = errors.New("the store is closed")
	// ErrDisk means that this node cannot write to its data directory, typically because the disk is full. An error that
	// matches it also matches [ErrNoLeader].
	ErrDisk = errors.New("cannot write metadata to disk")
	// ErrForgotten is an [ErrNoLeader] too: a write was tried again after so many
	// others that it is not known any more whether the first try was applied.
	ErrForgotten = fmt.Errorf("%w that knows whether the write was applied", ErrNoLeader)
)

// Errors of [Open].
var (
	ErrInUse = errors.New("the data directory is used by another node")
	ErrNewer = errors.New("written by a newer release")
)

// outcome is what applying a command has come to. It is kept in snapshots:
// numbers are never reused.
type outcome uint8

const (
	done      outcome = 0
	exists    outcome = 1
	notFound  outcome = 2
	tooMany   outcome = 3
	forgotten outcome = 4 // of a request that is too old to know; never kept
)

func (o outcome) err() error {
	switch o {
	case done:
		return nil
	case exists:
		return ErrExists
	case notFound:
		return ErrNotFound
	case tooMany:
		return ErrLimit
	case forgotten:
		return ErrForgotten
	default:
		return fmt.Errorf("unknown outcome %d", o)
	}
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}
