package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestFormats(t *testing.T) {
	for _, tt := range []struct {
		d    time.Duration
		want string
	}{
		{0, "0 seconds"},
		{-time.Second, "0 seconds"},
		{59*time.Second + 999*time.Millisecond, "59 seconds"},
		{time.Minute, "1 minutes, 0 seconds"},
		{time.Hour + 17*time.Minute + time.Second, "1 hours, 17 minutes, 1 seconds"},
		{24 * time.Hour, "1 days,0 hours, 0 minutes, 0 seconds"},
		{3*24*time.Hour + 18*time.Hour + 25*time.Minute + 11*time.Second, "3 days,18 hours, 25 minutes, 11 seconds"},
	} {
		if got := FormatUptime(tt.d); got != tt.want {
			t.Errorf("uptime %v is %q, want %q", tt.d, got, tt.want)
		}
	}
	for _, tt := range []struct {
		n    int64
		want string
	}{
		{0, "0.00K"}, {512, "0.50K"}, {1 << 20, "1024.00K"}, {72550973, "69.19M"}, {1<<30 + 1, "1.00G"}, {5 << 40, "5120.00G"},
	} {
		if got := FormatBytes(tt.n); got != tt.want {
			t.Errorf("%d bytes are %q, want %q", tt.n, got, tt.want)
		}
	}
	if got := FormatLoad(1.934); got != "1.93" {
		t.Errorf("load is %q", got)
	}
	at := time.Date(2018, 9, 4, 1, 2, 3, 999, time.Local)
	if got := FormatTime(at.UTC()); got != "2018-09-04 01:02:03" {
		t.Errorf("time is %q, want local time", got)
	}
}

func TestWindow(t *testing.T) {
	for _, tt := range []struct {
		w             Window
		offset, limit int
		bad           bool
	}{
		{w: Window{1, 20}, offset: 0, limit: 20},
		{w: Window{3, 20}, offset: 40, limit: 20},
		{w: Window{0, 20}, offset: 0, limit: 20},
		{w: Window{-5, 20}, offset: 0, limit: 20},
		{w: Window{2, 1 << 40}, offset: 100, limit: 100}, // the cap is 100: pages still join
		{w: Window{math.MaxInt64, math.MaxInt64}, offset: math.MaxInt32, limit: 100},
		{w: Window{1, 0}, bad: true},
		{w: Window{1, -1}, bad: true},
	} {
		offset, limit, err := tt.w.span(100)
		if (err != nil) != tt.bad || err == nil && (offset != tt.offset || limit != tt.limit) {
			t.Errorf("%+v: got %d, %d, %v, want %d, %d, bad %v", tt.w, offset, limit, err, tt.offset, tt.limit, tt.bad)
		}
	}
}

func TestKinds(t *testing.T) {
	if KindOf(errors.New("x")) != Internal || KindOf(fmt.Errorf("w: %w", Fail(BadTopic, "x"))) != BadTopic || KindOf(context.DeadlineExceeded) != NodeDown {
		t.Error("kinds are not found")
	}
	if got := StoreError(fmt.Errorf("%w: no", raftstore.ErrInvalid)); KindOf(got) != BadParam || got.(*Error).Message != "no" {
		t.Errorf("invalid: %v", got)
	}
	for _, err := range []error{raftstore.ErrNoLeader, raftstore.ErrClosed} {
		if KindOf(StoreError(err)) != Retryable {
			t.Errorf("%v is not Retryable", err)
		}
	}
}

func TestCatchUpOutlastsAnElection(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		for leaderless, want := range map[time.Duration]bool{0: true, 2 * time.Second: true, ChangeTimeout: false} {
			start := time.Now()
			if got := CatchUp(t.Context(), func(context.Context) bool { return time.Since(start) >= leaderless }); got != want {
				t.Errorf("without a leader for %v: got %v, want %v", leaderless, got, want)
			}
		}
	})
}
