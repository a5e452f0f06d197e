package ctl

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) troublesCommand() *cobra.Command {
	return leaf("troubles", "Say what is wrong in the cluster, worst first", func(cmd *cobra.Command, _ []string) error {
		a, err := ask.Fetch[lacewing.Troubles](s.Own.ListTroubles(cmd.Context()))
		if err != nil {
			return err
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), a.Raw)
		}
		if len(a.Value.Items) == 0 {
			return s.say(cmd, "all is well; clients: %d, messages a second: %.0f in, %.0f out", a.Value.Clients, a.Value.MessagesIn, a.Value.MessagesOut)
		}
		p := s.printer(cmd)
		for _, t := range a.Value.Items {
			if err := p.row(nil, t.Severity, t.Since.Local().Format(time.DateTime), subject(&t)); err != nil {
				return err
			}
			if err := p.row(nil, "", "", t.Message); err != nil {
				return err
			}
		}
		return p.end()
	})
}

// subject names who or what a trouble is about.
func subject(t *lacewing.Trouble) string {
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

func (s *session) topCommand() *cobra.Command {
	var by, of string
	limit := 20
	run := func(cmd *cobra.Command, _ []string) error {
		figure := lacewing.ClientFigure(by)
		if !figure.Valid() {
			return fmt.Errorf("%q is none of queue, age, dropped, ack_time, in, out, reconnects", by)
		}
		a, err := ask.Fetch[lacewing.Clients](s.Own.TopClients(cmd.Context(), &lacewing.TopClientsParams{By: &figure, Limit: &limit, Node: said[string](of)}))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "CLIENT", "USER", "ONLINE", "QUEUE", "AGE", "INFLIGHT", "DROPPED", "ACK MS", "IN/S", "OUT/S", "RECONNECTS", "NODE")
		for _, c := range a.Value.Items {
			if err := p.row(c, c.ClientId, or(c.Username), c.Connected, growing(c.Queue, c.QueueRate), seconds(c.Age), c.Inflight, c.Dropped,
				decimal(c.AckTime), decimal(&c.In), decimal(&c.Out), c.Reconnects, c.Node); err != nil {
				return err
			}
		}
		return p.end()
	}
	c := leaf("top", "Name the clients with the longest queues, or with most of something else", run)
	c.Flags().StringVar(&by, "by", "queue", "queue, age, dropped, ack_time, in, out or reconnects (`FIGURE`)")
	c.Flags().IntVar(&limit, "limit", limit, "the most rows")
	c.Flags().StringVar(&of, "node", "", "of this node alone (`NAME`)")
	return c
}

// growing is a queue with a sign of where it goes.
func growing(n int, rate *float64) string {
	switch {
	case rate != nil && *rate >= 1:
		return fmt.Sprintf("%d +%.0f/s", n, *rate)
	case rate != nil && *rate <= -1:
		return fmt.Sprintf("%d %.0f/s", n, *rate)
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

// topicsCommand is that of emqx_ctl, and what it does not have.
func (s *session) topicsCommand() *cobra.Command {
	var bytes bool
	limit := 20
	top := leaf("top", "Name the topics with most messages", func(cmd *cobra.Command, _ []string) error {
		by := lacewing.TopTopicsParamsByMessages
		if bytes {
			by = lacewing.TopTopicsParamsByBytes
		}
		a, err := ask.Fetch[lacewing.BusyTopics](s.Own.TopTopics(cmd.Context(), &lacewing.TopTopicsParams{By: &by, Limit: &limit}))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "TOPIC", "MESSAGES/S", "BYTES/S", "PUBLISHER", "SHARE")
		for _, t := range a.Value.Items {
			share := ""
			if t.Share != nil {
				share = fmt.Sprintf("%.0f%%", 100**t.Share)
			}
			if err := p.row(t, t.Topic, decimal(&t.Messages), fmt.Sprintf("%.0f", t.Bytes), or(t.Publisher), share); err != nil {
				return err
			}
		}
		return p.end()
	})
	top.Flags().BoolVar(&bytes, "bytes", false, "those with most bytes")
	top.Flags().IntVar(&limit, "limit", limit, "the most rows")

	most := 0
	tree := leaf("tree [branch]", "Open a branch of the topics: those of retained messages, of subscriptions, and busy ones", func(cmd *cobra.Command, args []string) error {
		params := lacewing.BrowseTopicsParams{}
		if len(args) > 0 {
			params.Under = &args[0]
		}
		p := s.printer(cmd, "TOPIC", "RETAINED", "SUBSCRIPTIONS", "MESSAGES/S", "BYTES/S")
		for n := 0; ; {
			size := 1000
			if most > 0 {
				size = min(size, most-n)
			}
			params.Limit = &size
			a, err := ask.Fetch[lacewing.TopicLevels](s.Own.BrowseTopics(cmd.Context(), &params))
			if err != nil {
				return err
			}
			for _, l := range a.Value.Items {
				name := l.Topic
				if l.Deeper {
					name += "/"
				}
				if err := p.row(l, name, or(l.RetainedBelow), or(l.Subscribers), decimal(l.Messages), decimal(l.Bytes)); err != nil {
					return err
				}
			}
			n += len(a.Value.Items)
			if params.Cursor = a.Value.Next; params.Cursor == nil || most > 0 && n >= most {
				return p.end()
			}
		}
	})
	tree.Flags().IntVar(&most, "limit", most, "the most rows; 0 for all")

	groups := leaf("groups", "List the shared subscriptions by what waits in them", func(cmd *cobra.Command, _ []string) error {
		most := 1000
		a, err := ask.Fetch[lacewing.Groups](s.Own.ListGroups(cmd.Context(), &lacewing.ListGroupsParams{Limit: &most}))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "GROUP", "FILTER", "ONLINE", "QUEUE", "AGE", "OUT/S")
		for _, g := range a.Value.Items {
			if err := p.row(g, g.Group, g.Filter, fmt.Sprintf("%d/%d", g.Online, g.Members), growing(g.Queue, g.QueueRate), seconds(g.Age), decimal(g.Out)); err != nil {
				return err
			}
		}
		return p.end()
	})
	c := s.routesCommand("topics")
	c.Short = "Topics: the busiest ones, their tree, filters that have subscribers"
	c.AddCommand(top, tree, groups)
	return c
}
