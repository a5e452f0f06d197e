package sites

import (
	"errors"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

func TestState(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name   string
		age    time.Duration
		report sitereport.Report
		err    error
		want   api.SiteState
	}{
		{name: "one report missed", age: 150 * time.Second, report: sitereport.Report{Interval: 60, QueueAge: 299}, want: api.SiteOK},
		{name: "two reports missed", age: 151 * time.Second, report: sitereport.Report{Interval: 60, Clock: now.Unix()}, want: api.SiteSilent},
		{name: "backlog", report: sitereport.Report{Interval: 60, QueueAge: 300}, want: api.SiteBehind},
		{name: "old backlog", age: time.Hour, report: sitereport.Report{Interval: 60, QueueAge: 300}, want: api.SiteSilent},
		{name: "huge interval", age: 121 * time.Minute, report: sitereport.Report{Interval: 1e12}, want: api.SiteSilent},
		{name: "hub's clock set back", age: -time.Hour, report: sitereport.Report{Interval: 60}, want: api.SiteSilent},
		{name: "broken", age: time.Hour, err: errors.New("broken"), want: api.SiteBroken},
		{name: "broken and old", age: 3 * time.Hour, err: errors.New("broken"), want: api.SiteSilent},
	} {
		x := site{message: &engine.Message{At: now.Add(-tt.age)}, report: tt.report, err: tt.err}
		if got := x.state(now); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
