package diagnosis

import (
	"cmp"
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askUsage is the query for a node's largest holders of disk and memory.
const askUsage admin.Query[struct{}, api.NodeUsage] = "usage"

// Usage returns the largest holders of one node, or of all nodes if node is "". Errors: UnknownNode.
func (m *Monitor) Usage(ctx context.Context, node string) (api.Usage, error) {
	nodes := m.cluster.Nodes()
	if node != "" {
		n, err := m.cluster.Node(node)
		if err != nil {
			return api.Usage{}, err
		}
		nodes = []admin.Node{n}
	}
	items, missing, err := admin.GatherNamed(ctx, m.cluster, nodes, askUsage.With(struct{}{}))
	return api.Usage{Items: items, Missing: missing}, err
}

// usage handles askUsage on this node.
func (m *Monitor) usage(context.Context, struct{}) (api.NodeUsage, error) {
	u, homes := m.o.Engine.Usage(), m.cluster.Homes()
	return api.NodeUsage{Node: m.o.Node, At: u.At.UTC(), Disk: describeResource(u.Disk, homes), Memory: describeResource(u.Memory, homes)}, nil
}

// describeResource converts the usage of a resource. homes has the names of the nodes by the IDs that the engine uses.
func describeResource(u engine.ResourceUsage, homes map[string]string) api.ResourceUsage {
	out := api.ResourceUsage{Capacity: u.Capacity, Used: u.Used, Groups: []api.HolderGroup{}, Holders: []api.Holder{}}
	for _, g := range u.Groups {
		kind, name := describeGroup(g.Name, homes)
		out.Groups = append(out.Groups, api.HolderGroup{Kind: kind, Name: name, Bytes: g.Bytes, Holders: g.Holders})
	}
	for _, h := range u.Holders {
		row := api.Holder{Kind: api.HolderKind(h.Kind), Name: h.Name, Bytes: h.Bytes, Messages: h.Messages, Limited: h.Limited}
		if row.GroupKind, row.Group = describeGroup(h.Group, homes); h.Kind == engine.HolderNode {
			row.Name = row.Group
		}
		out.Holders = append(out.Holders, row)
	}
	return out
}

// describeGroup splits the engine's name of a group into its kind and the name that operators know.
func describeGroup(group string, homes map[string]string) (api.HolderGroupKind, string) {
	if rest, ok := strings.CutPrefix(group, topic.TenantPrefix); ok {
		name, _, _ := strings.Cut(rest, "/")
		return api.GroupOfTenant, name
	}
	switch kind, name, _ := strings.Cut(group, " "); {
	case group == "":
		return api.GroupOfClients, ""
	case name == "" || strings.HasSuffix(name, "/"): // a mountpoint can contain a username such as "node 7"
	case kind == engine.HolderNode:
		return api.GroupOfNode, cmp.Or(homes[name], name)
	case kind == engine.HolderStream, kind == engine.HolderConnector:
		return api.HolderGroupKind(kind), name
	}
	return api.GroupOfMountpoint, group
}
