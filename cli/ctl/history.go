package ctl

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/oapi-codegen/nullable"
	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// chartPoints is the width of a chart, in characters.
const chartPoints = 48

func (s *session) historyCommand() *cobra.Command {
	last := time.Hour
	var node string
	c := leaf("history [metrics]", "Chart the recent history of metrics", func(cmd *cobra.Command, args []string) error {
		if last <= 0 {
			return errors.New("--last must be a positive duration, such as 10m or 7d")
		}
		points := chartPoints
		seconds := int(min(max(last/time.Second, 1), 1<<31-1)) // measured by the node's clock, which may differ from ours
		p := api.GetHistoryParams{Last: &seconds, Points: &points, Node: optional[string](node)}
		if len(args) > 0 {
			names := strings.Split(args[0], ",")
			p.Figures = &names
		}
		a, err := apiclient.Fetch[api.History](s.Lacewing.GetHistory(cmd.Context(), &p))
		return s.show(cmd, a.Raw, err, func() error { return s.showHistory(cmd, a.Value) })
	})
	DurationVar(c.Flags(), &last, "last", "`DURATION` to show, such as 10m, 24h or 7d")
	c.Flags().StringVar(&node, "node", "", "show only the node with this `NAME`")
	return c
}

func (s *session) showHistory(cmd *cobra.Command, h api.History) error {
	units := map[string]api.FigureUnit{}
	for _, f := range h.Figures {
		units[f.Name] = f.Unit
	}
	p := s.table(cmd, "no history is recorded for this period", "METRIC", "NODE", "MIN", "MAX", "LATEST", "FROM "+h.From.Local().Format("2006-01-02 15:04"))
	for _, r := range h.Series {
		low, high, latest, chart := sparkline(r.Values)
		show := func(v *float64) string { return formatAmount(v, units[r.Figure]) }
		if err := p.row(nil, r.Figure, r.Node, show(low), show(high), show(latest), chart); err != nil {
			return err
		}
	}
	if err := p.end(); err != nil || len(h.Marks) == 0 {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout()); err != nil {
		return err
	}
	p = s.printer(cmd)
	for _, m := range h.Marks {
		if err := p.row(nil, m.At.Local().Format("2006-01-02 15:04:05"), nodeOrAll(m.Node), m.Text); err != nil {
			return err
		}
	}
	return p.end()
}

func nodeOrAll(node *string) string {
	if node == nil {
		return "all nodes"
	}
	return *node
}

// sparkline draws values as bars, with a blank for each missing value. The scale runs from 0, or from the minimum if
// that is negative, to the maximum.
func sparkline(values []nullable.Nullable[float64]) (low, high, latest *float64, chart string) {
	for _, v := range values {
		if x, err := v.Get(); err == nil {
			latest = &x
			if low == nil {
				low, high = latest, latest
			}
			if x < *low {
				low = latest
			}
			if x > *high {
				high = latest
			}
		}
	}
	var b strings.Builder
	bars := []rune("▁▂▃▄▅▆▇█")
	for _, v := range values {
		x, err := v.Get()
		if err != nil {
			b.WriteByte(' ')
			continue
		}
		bar := 0
		if floor := min(*low, 0); *high > floor {
			bar = int((x - floor) / (*high - floor) * float64(len(bars)-1))
		}
		b.WriteRune(bars[bar])
	}
	return low, high, latest, b.String()
}

// formatAmount formats a value with its unit, or returns "-" for nil.
func formatAmount(v *float64, unit api.FigureUnit) string {
	if v == nil {
		return "-"
	}
	switch x := *v; unit {
	case api.FigureUnitBytes:
		return strconv.FormatFloat(x/1e6, 'f', 1, 64) + " MB"
	case api.FigureUnitShare:
		return strconv.FormatFloat(100*x, 'f', 0, 64) + " %"
	case api.FigureUnitMilliseconds:
		return strconv.FormatFloat(x, 'f', 1, 64) + " ms"
	case api.FigureUnitPerSecond:
		return strconv.FormatFloat(x, 'f', 1, 64) + "/s"
	default:
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
}
