package testkit

import (
	"strings"
	"testing"
	"time"
)

func TestWatchdog(t *testing.T) {
	const never = 3 * time.Hour
	for _, tt := range []struct {
		name                                      string
		isBusy, hasChildren, progresses, hasEnded bool
		cpu, timeout, want                        time.Duration
	}{
		{name: "blocked", timeout: usualTimeout, want: hangLimit},
		{name: "spinning on several CPUs", isBusy: true, cpu: 4 * watchInterval, timeout: 10 * time.Minute, want: hangLimit},
		{name: "polling for ever", progresses: true, timeout: usualTimeout, want: hangLimit},
		{name: "starved", isBusy: true, cpu: watchInterval / 20, timeout: usualTimeout, want: 20 * hangLimit},
		{name: "long run", timeout: 6 * usualTimeout, want: 6 * hangLimit},
		{name: "debugger", want: never},
		{name: "ended", hasEnded: true, timeout: usualTimeout, want: never},
		{name: "silent with children", hasChildren: true, timeout: usualTimeout, want: silenceLimit},
		{name: "progressing with children", hasChildren: true, progresses: true, timeout: usualTimeout, want: never},
	} {
		d := watchdog{tests: map[*watchedTest]struct{}{}}
		stop := d.start("TestFake", tt.hasChildren, tt.timeout)
		if tt.hasEnded {
			stop()
		}
		var got time.Duration
		for ; got < never; got += watchInterval {
			d.hasProgressed.Store(tt.progresses)
			if err := d.charge(givenTime(tt.isBusy, tt.cpu)); err != nil {
				if !strings.HasPrefix(err.Error(), "TestFake hangs") {
					t.Errorf("%s: got %q, want the name of the test", tt.name, err)
				}
				break
			}
		}
		if got != tt.want {
			t.Errorf("%s: the test was ended after %v, want %v", tt.name, got, tt.want)
		}
	}
}
