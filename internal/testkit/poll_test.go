package testkit

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

func TestPoll(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		name  string
		ctx   context.Context
		check func(elapsed time.Duration) error
		want  error
		took  time.Duration // rounded to seconds
	}{
		{"true at the deadline", context.Background(), func(d time.Duration) error { return Check(func() bool { return d >= time.Minute })() }, nil, time.Minute},
		{"never true", context.Background(), func(time.Duration) error { return io.EOF }, io.EOF, time.Minute},
		{"final error", context.Background(), func(time.Duration) error { return Final(io.EOF) }, io.EOF, 0},
		{"canceled", canceled, func(time.Duration) error { return io.EOF }, context.Canceled, 0},
		{"a slow check is repeated after the deadline", context.Background(), func(d time.Duration) error {
			if d > 0 {
				return nil
			}
			time.Sleep(time.Hour)
			return io.EOF
		}, nil, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			Bubble(t, func(t *testing.T) {
				start := time.Now()
				err := Poll(c.ctx, time.Minute, func() error { return c.check(time.Since(start)) })
				if took := time.Since(start).Round(time.Second); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.took)
				}
			})
		})
	}
}

func TestLogKeepsItsEnd(t *testing.T) {
	var l Log
	for range 3 * maxLog >> 20 {
		io.WriteString(&l, strings.Repeat("x", 1<<20))
	}
	io.WriteString(&l, "end")
	if n := len(l.String()); n < maxLog/2 || n > maxLog+1<<20 || l.Tail(4) != "xend" {
		t.Errorf("the log has %d bytes and ends with %q", n, l.Tail(4))
	}
}
