//go:build !linux

package transport

import (
	"sync/atomic"
	"time"
)

func (*loops) probe(*atomic.Int64) {}

func (*loops) busyFor() time.Duration { return 0 }
