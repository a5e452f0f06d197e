package sites

import (
	"fmt"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

const (
	namedSites = 3           // of each state in the alarm
	startGrace = time.Minute // in which the sites can reconnect to a hub that was down
)

// Check raises, updates or clears the alarm about the sites. It asks no other node, because each has all reports.
func (s *Service) Check() {
	all, now, e := s.scan(s.configuredFilter()), s.cluster.Now(), s.cluster.Engine
	var parts []string
	for _, state := range []api.SiteState{api.SiteSilent, api.SiteBehind, api.SiteBroken} {
		if state == api.SiteSilent && e.Uptime() < startGrace {
			continue
		}
		if part := describeSites(all, state, now); part != "" {
			parts = append(parts, part)
		}
	}
	if len(parts) == 0 {
		e.Alarms().Clear(alarm.SitesBehind.ID())
		return
	}
	advice := `Run "lacewing ctl sites list".`
	if !s.hasRetainer() {
		advice = "Load the plugin retainer, without which no report is stored."
	}
	e.Alarms().Update(alarm.SitesBehind.New(strings.Join(parts, ", ") + ". " + advice))
}

// describeSites counts the sites in a state and names the first ones. It returns "" if there are none.
func describeSites(all []*site, state api.SiteState, now time.Time) string {
	var names []string
	n := 0
	for _, x := range all {
		if x.name == "" || x.state(now) != state {
			continue
		}
		if n++; n <= namedSites {
			names = append(names, fmt.Sprintf("%.40q", x.name))
		}
	}
	switch {
	case n == 0:
		return ""
	case n > namedSites:
		return fmt.Sprintf("%d %s (%s and %d more)", n, state, strings.Join(names, ", "), n-namedSites)
	}
	return fmt.Sprintf("%d %s (%s)", n, state, strings.Join(names, ", "))
}
