//go:build !linux

package transport

import "sync/atomic"

func (*loops) probe(*atomic.Int64) {}
