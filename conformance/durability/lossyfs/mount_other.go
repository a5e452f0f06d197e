//go:build !linux

package lossyfs

import "errors"

var errLinux = errors.New("lossyfs can be mounted only on Linux")

// Available returns the reason why the file system cannot be mounted here.
func Available() error { return errLinux }

// Apart does nothing.
func Apart() (code int, done bool) { return 0, false }

// Mount fails.
func (d *Disk) Mount(string) (unmount func() error, err error) { return nil, errLinux }
