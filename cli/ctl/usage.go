package ctl

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

// A holder is large if it has largeBytes, or the capacity divided by largeFraction.
const largeBytes, largeFraction = 64 << 20, 10

var holderColumns = []string{"NAME", "KIND", "GROUP", "RESOURCE", "SIZE", "MESSAGES", "LIMITED", "NODE"}

func (s *session) fetchUsage(cmd *cobra.Command, node string) (apiclient.Response[lacewing.Usage], error) {
	return apiclient.Fetch[lacewing.Usage](s.Lacewing.GetUsage(cmd.Context(), &lacewing.GetUsageParams{Node: optional[string](node)}))
}

// resourceOf returns a node's usage of "disk" or "memory".
func resourceOf(n lacewing.NodeUsage, resource string) lacewing.ResourceUsage {
	if resource == "memory" {
		return n.Memory
	}
	return n.Disk
}

// showUsage prints the total of each node, and up to limit of its largest groups and holders.
func (s *session) showUsage(cmd *cobra.Command, resource, node string, limit int) error {
	if limit < 1 {
		return errors.New("--limit must be at least 1")
	}
	a, err := s.fetchUsage(cmd, node)
	return s.show(cmd, a.Raw, err, func() error {
		totals, groups := s.table(cmd, "", "NODE", "USED", "CAPACITY"), s.table(cmd, "", "GROUP", "SIZE", "MEMBERS", "NODE")
		holders := s.table(cmd, "nothing uses "+resource, holderColumns...)
		for _, n := range a.Value.Items {
			u, capacity := resourceOf(n, resource), "-"
			if u.Capacity > 0 {
				capacity = bytesize.Format(u.Capacity)
			}
			err = errors.Join(err, totals.row(nil, n.Node, bytesize.Format(u.Used), capacity))
			for _, g := range u.Groups[:min(len(u.Groups), limit)] {
				err = errors.Join(err, groups.row(nil, groupText(g.Kind, g.Name), bytesize.Format(g.Bytes), g.Holders, n.Node))
			}
			for _, h := range u.Holders[:min(len(u.Holders), limit)] {
				err = errors.Join(err, addHolder(holders, h, resource, n.Node))
			}
		}
		return errors.Join(err, totals.end(), endSection(groups), endSection(holders))
	})
}

// showLargeHolders prints the holders that are limited or large, if there are any.
func (s *session) showLargeHolders(cmd *cobra.Command, node string) error {
	a, err := s.fetchUsage(cmd, node)
	if err != nil {
		return err
	}
	p := s.table(cmd, "", holderColumns...)
	for _, n := range a.Value.Items {
		for _, resource := range []string{"disk", "memory"} {
			u := resourceOf(n, resource)
			for _, h := range u.Holders {
				if h.Limited || h.Bytes >= largeBytes || u.Capacity > 0 && h.Bytes >= u.Capacity/largeFraction {
					err = errors.Join(err, addHolder(p, h, resource, n.Node))
				}
			}
		}
	}
	return errors.Join(err, endSection(p))
}

func addHolder(p *printer, h lacewing.Holder, resource, node string) error {
	return p.row(nil, orDash(&h.Name), h.Kind, groupText(h.GroupKind, h.Group), resource, bytesize.Format(h.Bytes), h.Messages, h.Limited, node)
}

func groupText(kind lacewing.HolderGroupKind, name string) string {
	return strings.TrimSuffix(string(kind)+" "+name, " ")
}

// endSection finishes a table that follows another one. A table holds its rows back until it ends, so the empty line comes first.
func endSection(p *printer) error {
	if p.tab != nil {
		if _, err := fmt.Fprintln(p.out); err != nil {
			return err
		}
	}
	return p.end()
}

// sizeOrDash formats a size, or returns a dash if it is unknown.
func sizeOrDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return bytesize.Format(*n)
}
