package ctl

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

func (s *session) alertsCommand() *cobra.Command {
	var past bool
	var last time.Duration
	c := leaf("alerts", "List the cluster's current problems, most severe first", func(cmd *cobra.Command, _ []string) error {
		if past || cmd.Flags().Changed("last") {
			return s.listPastAlerts(cmd, last)
		}
		a, err := apiclient.Fetch[lacewing.Troubles](s.Lacewing.ListTroubles(cmd.Context()))
		return s.show(cmd, a.Raw, err, func() error {
			if len(a.Value.Items) == 0 {
				return s.report(cmd, "no alerts; clients: %d, messages per second: %.0f in, %.0f out", a.Value.Clients, a.Value.MessagesIn, a.Value.MessagesOut)
			}
			return s.printAlerts(cmd, a.Value.Items)
		})
	})
	c.Flags().BoolVar(&past, "past", false, "list the alerts that have ended instead, latest first")
	DurationVar(c.Flags(), &last, "last", "like --past, but only for this period")
	return withAliases(c, "troubles")
}

func (s *session) listPastAlerts(cmd *cobra.Command, last time.Duration) error {
	var params lacewing.ListPastTroublesParams
	if cmd.Flags().Changed("last") {
		if last < time.Second {
			return errors.New("--last must be at least one second")
		}
		params.Last = new(int(min(last/time.Second, math.MaxInt32)))
	}
	a, err := apiclient.Fetch[lacewing.PastTroubles](s.Lacewing.ListPastTroubles(cmd.Context(), &params))
	if err != nil {
		return err
	}
	return s.show(cmd, a.Raw, nil, func() error {
		if len(a.Value.Items) == 0 {
			return s.report(cmd, "no past alerts")
		}
		return s.printAlerts(cmd, a.Value.Items)
	})
}

func (s *session) printAlerts(cmd *cobra.Command, alerts []lacewing.Trouble) error {
	p := s.printer(cmd)
	for _, t := range alerts {
		lasted := ""
		if t.Until != nil {
			lasted = "for " + max(t.Until.Sub(t.Since), 0).Round(time.Second).String()
		}
		if err := p.row(nil, t.Severity, t.Since.Local().Format(time.DateTime), alertSubject(&t)); err != nil {
			return err
		}
		if err := p.row(nil, "", lasted, t.Message); err != nil {
			return err
		}
	}
	return p.end()
}

// alertSubject returns an alert's kind and the client, topic or node that it concerns.
func alertSubject(t *lacewing.Trouble) string {
	text := string(t.Kind)
	for _, part := range []struct {
		what string
		name *string
	}{{"client", t.ClientId}, {"user", t.Username}, {"topic", t.Topic}, {"", t.Name}, {"node", t.Node}} {
		if part.name != nil {
			text += "  " + strings.TrimLeft(part.what+" "+*part.name, " ")
		}
	}
	return text
}

// clientMetrics lists the metrics by which clients can be sorted.
const clientMetrics = "queue, age, dropped, ack_time, in, out or reconnects"

// topMetrics lists the metrics of the command top.
const topMetrics = "disk, memory, " + clientMetrics

func (s *session) topCommand() *cobra.Command {
	var by, node string
	limit := 20
	run := func(cmd *cobra.Command, _ []string) error {
		if resource := strings.ToLower(by); resource == "disk" || resource == "memory" {
			return s.showUsage(cmd, resource, node, limit)
		}
		metric, err := choose[lacewing.ClientFigure]("metric", by, topMetrics)
		if err != nil {
			return err
		}
		a, err := apiclient.Fetch[lacewing.Clients](s.Lacewing.TopClients(cmd.Context(), &lacewing.TopClientsParams{By: metric, Limit: &limit, Node: optional[string](node)}))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no clients to show for the metric "+by, "CLIENT", "USER", "ONLINE", "QUEUE", "SIZE", "AGE", "INFLIGHT", "DROPPED", "ACK MS", "IN/S", "OUT/S", "RECONNECTS", "NODE")
		for _, c := range a.Value.Items {
			if err := p.row(c, c.ClientId, orDash(c.Username), c.Connected, formatQueue(c.Queue, c.QueueRate), bytesize.Format(orZero(c.QueueBytes)), seconds(c.Age), c.Inflight, c.Dropped,
				decimal(c.AckTime), decimal(&c.In), decimal(&c.Out), c.Reconnects, c.Node); err != nil {
				return err
			}
		}
		if err := p.end(); err != nil || s.json || cmd.Flags().Changed("by") {
			return err
		}
		return s.showLargeHolders(cmd, node)
	}
	c := leaf("top", "List the top clients, or the largest holders of disk or memory", run)
	c.Flags().StringVar(&by, "by", "queue", "`METRIC` to rank by: "+topMetrics)
	c.Flags().IntVar(&limit, "limit", limit, "maximum `NUMBER` of rows")
	c.Flags().StringVar(&node, "node", "", "show only the node with this `NAME`")
	return c
}

// formatQueue formats a queue length. If it changes by at least one message per second, the rate follows, and for a
// shrinking queue the time until it is empty.
func formatQueue(n int, rate *float64) string {
	switch {
	case rate != nil && *rate >= 1:
		return fmt.Sprintf("%d +%.0f/s", n, *rate)
	case rate != nil && *rate <= -1:
		return fmt.Sprintf("%d %.0f/s, empty in %s", n, *rate, seconds(new(float64(n)/-*rate)))
	}
	return fmt.Sprint(n)
}

func seconds(p *float64) string {
	if p == nil {
		return "-"
	}
	return time.Duration(*p * float64(time.Second)).Round(time.Second).String()
}

func decimal(p *float64) string {
	if p == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f", *p)
}

// topicsCommand returns the list and show commands of emqx_ctl, together with top, tree and groups.
func (s *session) topicsCommand() *cobra.Command {
	var bytes bool
	limit := 20
	top := leaf("top", "List the busiest topics", func(cmd *cobra.Command, _ []string) error {
		by := lacewing.TopTopicsParamsByMessages
		if bytes {
			by = lacewing.TopTopicsParamsByBytes
		}
		a, err := apiclient.Fetch[lacewing.BusyTopics](s.Lacewing.TopTopics(cmd.Context(), &lacewing.TopTopicsParams{By: &by, Limit: &limit}))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no recent messages", "TOPIC", "MESSAGES/S", "BYTES/S", "TOP PUBLISHER", "SHARE")
		for _, t := range a.Value.Items {
			share := ""
			if t.Share != nil {
				share = fmt.Sprintf("%.0f%%", 100**t.Share)
			}
			if err := p.row(t, t.Topic, decimal(&t.Messages), fmt.Sprintf("%.0f", t.Bytes), orDash(t.Publisher), share); err != nil {
				return err
			}
		}
		return p.end()
	})
	top.Flags().BoolVar(&bytes, "bytes", false, "rank by bytes instead of messages")
	top.Flags().IntVar(&limit, "limit", limit, "maximum `NUMBER` of rows")

	maxRows := 0
	tree := leaf("tree [branch]", "List the topic levels directly below a branch", func(cmd *cobra.Command, args []string) error {
		params := lacewing.BrowseTopicsParams{}
		if len(args) > 0 {
			params.Under = &args[0]
		}
		p := s.table(cmd, "no topics", "TOPIC", "RETAINED", "SUBSCRIPTIONS", "MESSAGES/S", "BYTES/S")
		for n := 0; ; {
			size := 1000
			if maxRows > 0 {
				size = min(size, maxRows-n)
			}
			params.Limit = &size
			a, err := apiclient.Fetch[lacewing.TopicLevels](s.Lacewing.BrowseTopics(cmd.Context(), &params))
			if err != nil {
				return err
			}
			for _, l := range a.Value.Items {
				name := l.Topic
				if l.Deeper {
					name += "/"
				}
				if err := p.row(l, name, orDash(l.RetainedBelow), orDash(l.Subscribers), decimal(l.Messages), decimal(l.Bytes)); err != nil {
					return err
				}
			}
			n += len(a.Value.Items)
			if params.Cursor = a.Value.Next; params.Cursor == nil || maxRows > 0 && n >= maxRows {
				return p.end()
			}
		}
	})
	tree.Flags().IntVar(&maxRows, "limit", maxRows, "maximum `NUMBER` of rows; 0 means all")

	groups := leaf("groups", "List shared subscription groups, longest queue first", func(cmd *cobra.Command, _ []string) error {
		maxRows := 1000
		a, err := apiclient.Fetch[lacewing.Groups](s.Lacewing.ListGroups(cmd.Context(), &lacewing.ListGroupsParams{Limit: &maxRows}))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no shared subscriptions", "GROUP", "FILTER", "ONLINE", "QUEUE", "AGE", "OUT/S")
		for _, g := range a.Value.Items {
			if err := p.row(g, g.Group, g.Filter, fmt.Sprintf("%d/%d", g.Online, g.Members), formatQueue(g.Queue, g.QueueRate), seconds(g.Age), decimal(g.Out)); err != nil {
				return err
			}
		}
		return p.end()
	})
	c := s.routesCommand("topics")
	c.Short = "Browse topics and find the busiest ones"
	c.AddCommand(top, tree, groups)
	return c
}
