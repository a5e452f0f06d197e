//go:build !linux && !darwin

package store

import "os"

func syncData(f *os.File) error { return f.Sync() }

func reserve(f *os.File, size int64) error { return lengthen(f, size) }
