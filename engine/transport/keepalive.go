package transport

import (
	"fmt"
	"net"
	"time"
)

// KeepAlive says how TCP finds out that a client is gone that has no keep-alive of MQTT. A
// client that has one is not asked: it may sleep for as long as it has said. The system
// takes whole seconds.
type KeepAlive struct {
	Off      bool
	Idle     time.Duration // silence before the first probe; 0 means 10 min
	Interval time.Duration // time between probes; 0 means 1 min
	Probes   int           // how many without an answer end the connection; 0 means 10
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

// The most that Linux takes.
const (
	keepAliveLongest = 32767 * time.Second
	keepAliveProbes  = 127
)

func (k KeepAlive) check() error {
	for _, d := range []time.Duration{k.Idle, k.Interval} {
		if d != 0 && (d < time.Second || d > keepAliveLongest) {
			return fmt.Errorf("keep-alive of TCP: %v is not between 1 s and %v", d, keepAliveLongest)
		}
	}
	if k.Probes < 0 || k.Probes > keepAliveProbes {
		return fmt.Errorf("keep-alive of TCP: %d probes are not between 1 and %d", k.Probes, keepAliveProbes)
	}
	return nil
}
