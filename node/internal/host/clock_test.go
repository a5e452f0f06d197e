package host

import (
	"testing"
	"testing/fstest"
	"time"
)

func TestIsClockSet(t *testing.T) {
	const rtc = "sys/class/rtc/rtc0/since_epoch"
	for _, c := range []struct {
		file, content string
		now           int64
		want          bool
	}{
		{"other", "", 18e8, false}, {"run/systemd/timesync/synchronized", "", 18e8, true},
		{rtc, "1800000001\n", 18e8, true}, {rtc, "20\n", 18e8, false}, {rtc, "20\n", 20, false},
	} {
		if got := IsClockSet(fstest.MapFS{c.file: {Data: []byte(c.content)}}, time.Unix(c.now, 0)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
