package transport

import (
	"fmt"
	"net"
	"time"
)

// KeepAlive configures TCP keep-alive probes, which detect dead clients that have disabled the MQTT keep-alive. Other
// clients are never probed, because they may sleep for their whole keep-alive interval. The system uses whole
// seconds.
type KeepAlive struct {
	Off      bool
	Idle     time.Duration // idle time before the first probe; 0 means 10 min
	Interval time.Duration // time between probes; 0 means 1 min
	Probes   int           // unanswered probes that close the connection; 0 means 10
}

func (k KeepAlive) config() net.KeepAliveConfig {
	c := net.KeepAliveConfig{Enable: !k.Off, Idle: k.Idle, Interval: k.Interval, Count: k.Probes}
	if c.Idle == 0 {
		c.Idle = 10 * time.Minute
	}
	if c.Interval == 0 {
		c.Interval = time.Minute
	}
	if c.Count == 0 {
		c.Count = 10
	}
	return c
}

// The largest values that Linux accepts.
const (
	maxKeepAliveTime   = 32767 * time.Second
	maxKeepAliveProbes = 127
)

func (k KeepAlive) check() error {
	for _, d := range []time.Duration{k.Idle, k.Interval} {
		if d != 0 && (d < time.Second || d > maxKeepAliveTime) {
			return fmt.Errorf("TCP keep-alive time must be between 1s and %v, not %v", maxKeepAliveTime, d)
		}
	}
	if k.Probes < 0 || k.Probes > maxKeepAliveProbes {
		return fmt.Errorf("TCP keep-alive probe count must be between 1 and %d, not %d", maxKeepAliveProbes, k.Probes)
	}
	return nil
}
