package sites

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// askReportPart is the query for what a node adds to the report of the named bridge.
const askReportPart admin.Query[string, sitereport.Report] = "sites.report_part"

// partTimeout is short, because the bridge forwards nothing while it waits for the other nodes.
const partTimeout = 250 * time.Millisecond

// CompleteReport implements the function of that name in [plugins.Env].
func (s *Service) CompleteReport(ctx context.Context, bridge string, r *sitereport.Report) {
	r.Version, r.Alert = s.release, s.worstAlert()
	parts, _ := admin.Gather(ctx, s.cluster, s.cluster.Peers(), partTimeout, askReportPart.With(bridge)) // a report without them is still useful
	for _, part := range parts {
		r.Add(part.Value)
	}
}

// reportPart handles askReportPart on this node.
func (s *Service) reportPart(_ context.Context, bridge string) (r sitereport.Report, _ error) {
	for _, c := range s.cluster.Plugins.Connectors() {
		if c.Kind == plugins.KindBridge && c.Name == bridge {
			r = c.Report(s.cluster.Now())
		}
	}
	r.Alert = s.worstAlert()
	return r, nil
}
