package raftstore

import (
	"context"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// TenantTraffic has the counters of a tenant.
type TenantTraffic struct {
	MessagesIn  int64 `json:"messages_in,omitempty"`
	MessagesOut int64 `json:"messages_out,omitempty"`
	BytesIn     int64 `json:"bytes_in,omitempty"`
	BytesOut    int64 `json:"bytes_out,omitempty"`
	Dropped     int64 `json:"dropped,omitempty"`
	Rejected    int64 `json:"rejected,omitempty"`
}

// plusGrowth returns t with the growth of other counters from before to now.
func (t TenantTraffic) plusGrowth(before, now TenantTraffic) TenantTraffic {
	t.MessagesIn += max(now.MessagesIn-before.MessagesIn, 0)
	t.MessagesOut += max(now.MessagesOut-before.MessagesOut, 0)
	t.BytesIn += max(now.BytesIn-before.BytesIn, 0)
	t.BytesOut += max(now.BytesOut-before.BytesOut, 0)
	t.Dropped += max(now.Dropped-before.Dropped, 0)
	t.Rejected += max(now.Rejected-before.Rejected, 0)
	return t
}

// trafficRow has the totals of a tenant, and the counters of each node that they include.
type trafficRow struct {
	Total TenantTraffic          `json:"total"`
	Nodes map[string]nodeTraffic `json:"nodes"` // by node ID; immutable
}

type nodeTraffic struct {
	Run    string        `json:"run"`
	Counts TenantTraffic `json:"counts"`
}

// included returns the counters of a node's run that the totals include.
func (r trafficRow) included(node, run string) (counts TenantTraffic) {
	if x := r.Nodes[node]; x.Run == run {
		return x.Counts
	}
	return counts
}

// trafficReport is the argument of countTraffic.
type trafficReport struct {
	Node   string                   `json:"node"`
	Run    string                   `json:"run"`
	Counts map[string]TenantTraffic `json:"counts"` // by tenant
}

// maxTrafficReport is the number of tenants in one command.
const maxTrafficReport = 500

// TenantTraffic returns the totals of a tenant.
func (v View) TenantTraffic(name string) TenantTraffic {
	row, _ := tree.Get(v.s.tenants.traffic, name)
	return row.Total
}

// CountTenantTraffic adds this node's counters to the totals of their tenants. The counters began at 0 in the run of the node that
// has the given unique name, so a call can be repeated. It writes nothing if they are unchanged.
func (s *Store) CountTenantTraffic(ctx context.Context, run string, counts map[string]TenantTraffic) error {
	var names []string
	for name, now := range counts {
		if row, _ := tree.Get(s.fsm.view().tenants.traffic, name); row.included(s.NodeID(), run) != now {
			names = append(names, name)
		}
	}
	for some := range slices.Chunk(names, maxTrafficReport) {
		r := &trafficReport{Node: s.NodeID(), Run: run, Counts: map[string]TenantTraffic{}}
		for _, name := range some {
			r.Counts[name] = counts[name]
		}
		if err := s.do(ctx, cmdChangeTenant, changeTenant{Step: countTraffic, Traffic: r}); err != nil {
			return err
		}
	}
	return nil
}

func (s *state) countTraffic(r *trafficReport) {
	for name, now := range r.Counts {
		if _, exists := tree.Get(s.tenants.byName, name); !exists {
			continue
		}
		row, _ := tree.Get(s.tenants.traffic, name)
		next := trafficRow{row.Total.plusGrowth(row.included(r.Node, r.Run), now), map[string]nodeTraffic{}}
		maps.Copy(next.Nodes, row.Nodes)
		maps.DeleteFunc(next.Nodes, func(id string, _ nodeTraffic) bool {
			_, isMember := tree.Get(s.members, id)
			return !isMember
		})
		next.Nodes[r.Node] = nodeTraffic{r.Run, now}
		s.tenants.traffic = tree.Put(s.tenants.traffic, name, next)
	}
}
