// Package sites lists the brokers that bridge to this cluster and report their state. It also completes the reports of this cluster's own
// bridges. See "Sites" in the DESIGN.md of package admin.
//
// The tests that need a whole cluster are in conformance/operations.
package sites

import (
	"context"
	"encoding/base64"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

const (
	grace      = 30 * time.Second // added to two intervals before a site counts as silent
	maxBacklog = 5 * time.Minute  // a site whose oldest queued message has this age is behind
	maxSkew    = time.Minute      // a clock that differs by this much is wrong
)

// Service lists and forgets sites. It is safe for concurrent use.
type Service struct {
	cluster    *admin.Cluster
	release    string
	worstAlert func() sitereport.Alert

	mu     sync.Mutex // guards the fields below
	filter sitereport.Filter
	known  []*site // the result of the last scan; never changed in place
}

// New returns a Service, and registers its queries. release and worstAlert describe the local node.
func New(c *admin.Cluster, release string, worstAlert func() sitereport.Alert) *Service {
	s := &Service{cluster: c, release: release, worstAlert: worstAlert}
	askSessions.Answer(c.Queries, s.sessions)
	askReportPart.Answer(c.Queries, s.reportPart)
	return s
}

// site is a retained report in parsed form. It is immutable.
type site struct {
	message *engine.Message
	name    string // empty if the topic names no site
	report  sitereport.Report
	err     error
}

func newSite(filter sitereport.Filter, m *engine.Message) *site {
	x := &site{message: m}
	if name, ok := filter.Name(m.Topic); ok {
		x.name = name
		x.report, x.err = sitereport.Parse(m.Payload)
	}
	return x
}

// interval returns the time between the site's reports. A site cannot avoid the alert by claiming a long one.
func (x *site) interval() time.Duration {
	if x.err != nil {
		return sitereport.MaxInterval
	}
	return time.Duration(min(x.report.Interval, int64(sitereport.MaxInterval.Seconds()))) * time.Second
}

// state judges the site by the hub's clock alone. A report from the future arrived before that clock was set back, so its age is unknown.
func (x *site) state(now time.Time) api.SiteState {
	switch age := now.Sub(x.message.At); {
	case age > 2*x.interval()+grace, age < -maxSkew:
		return api.SiteSilent
	case x.err != nil:
		return api.SiteBroken
	case x.report.QueueAge >= int64(maxBacklog.Seconds()):
		return api.SiteBehind
	}
	return api.SiteOK
}

// row returns the site without what its session adds.
func (x *site) row(now time.Time) api.Site {
	m, r := x.message, x.report
	row := api.Site{Name: x.name, Topic: m.Topic, State: x.state(now), ReportedAt: m.At.UTC(), ReportAge: int64(max(now.Sub(m.At), 0).Seconds())}
	row.LastSeen = new(row.ReportedAt)
	if !m.Inside {
		row.ClientId = new(m.From)
	}
	if x.err != nil {
		row.Error = new(x.err.Error())
		return row
	}
	offset := r.Clock - m.At.Unix()
	row.Report = &api.SiteReport{
		Interval: int64(x.interval().Seconds()), Version: r.Version, Queue: r.Queue, QueueAge: r.QueueAge, Dropped: r.Dropped, DeadLetters: r.DeadLetters,
		Alert: conv.NonZero(r.Alert.Name), AlertSeverity: conv.NonZero(r.Alert.Severity),
		ClockOffset: offset, WrongClock: max(offset, -offset) >= int64(maxSkew.Seconds()),
	}
	return row
}

func (s *Service) configuredFilter() sitereport.Filter {
	return sitereport.Filter(s.cluster.Config().String(config.SiteReportsKey))
}

// scan returns the retained reports in the order of their topics. It parses only those that have changed since the last scan.
func (s *Service) scan(filter sitereport.Filter) []*site {
	s.mu.Lock()
	defer s.mu.Unlock()
	if filter != s.filter {
		s.filter, s.known = filter, nil
	}
	if filter == "" {
		return nil
	}
	old, all := s.known, make([]*site, 0, len(s.known))
	for m := range s.cluster.Engine.RetainedMatching(string(filter), "") {
		for len(old) > 0 && old[0].message != m && old[0].message.Topic <= m.Topic {
			old = old[1:]
		}
		if len(old) > 0 && old[0].message == m {
			all, old = append(all, old[0]), old[1:]
		} else {
			all = append(all, newSite(filter, m))
		}
	}
	s.known = all
	return all
}

func sum(all []*site, now time.Time) (t api.SiteTotals) {
	for _, x := range all {
		switch state := x.state(now); {
		case x.name == "":
			t.Ignored++
		case state == api.SiteSilent:
			t.Silent++
		case state == api.SiteBroken:
			t.Broken++
		default:
			if state == api.SiteBehind {
				t.Behind++
			} else {
				t.Ok++
			}
			t.Queue, t.QueueAge = t.Queue+x.report.Queue, max(t.QueueAge, x.report.QueueAge)
		}
	}
	return t
}

// Totals returns the totals of the whole cluster as of the last [Service.Check] or list, or false if this node is no hub.
func (s *Service) Totals() (api.SiteTotals, bool) {
	filter := s.configuredFilter()
	s.mu.Lock()
	all, isScanned := s.known, s.filter == filter
	s.mu.Unlock()
	if !isScanned {
		all = s.scan(filter)
	}
	return sum(all, s.cluster.Now()), filter != ""
}

// List returns one page of sites. Errors: BadPage.
func (s *Service) List(ctx context.Context, p api.ListSitesParams) (api.Sites, error) {
	after, err := base64.RawURLEncoding.DecodeString(conv.Deref(p.Cursor))
	if err != nil {
		return api.Sites{}, admin.Fail(admin.BadPage, "invalid cursor")
	}
	filter := s.configuredFilter()
	all, now := s.scan(filter), s.cluster.Now()
	out := api.Sites{Items: []api.Site{}, ReportTopic: string(filter), Retainer: s.hasRetainer(), Totals: sum(all, now)}
	search, limit := strings.ToLower(conv.Deref(p.Q)), admin.RowLimit(p.Limit, 50)
	var reports []*engine.Message
	for _, x := range all {
		if x.name == "" || p.State != nil && x.state(now) != *p.State || search != "" && !strings.Contains(strings.ToLower(x.name), search) {
			continue
		}
		out.Total++
		switch {
		case x.message.Topic <= string(after):
		case len(out.Items) < limit:
			out.Items, reports = append(out.Items, x.row(now)), append(reports, x.message)
		case out.Next == "":
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(out.Items[limit-1].Topic))
		}
	}
	return out, s.joinSessions(ctx, out.Items, reports)
}

func (s *Service) hasRetainer() bool {
	return s.cluster.Plugins == nil || s.cluster.Plugins.IsActive("retainer")
}

// Forget deletes the report of a site on all nodes. Errors: *[admin.MissingError].
func (s *Service) Forget(ctx context.Context, name string) error {
	audit.Target(ctx, "site "+name)
	topic, ok := s.configuredFilter().Topic(name)
	if !ok || s.cluster.Engine.CleanRetained(topic) == 0 {
		return admin.NotFound("no site is named %.100q", name)
	}
	s.Check()
	return s.cluster.Engine.Sync(ctx)
}
