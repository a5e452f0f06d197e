package ask

import (
	"context"
	"strings"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// Figures are what the process of a node and its machine show now.
type Figures struct {
	Load1, Load5, Load15       string // averages, two decimals
	MemoryTotal, MemoryUsed    int64  // bytes of the Go runtime
	ProcessCount, ProcessLimit int64  // goroutines; the limit is the one that the API shows
	Connections                int64
	MaxFiles                   int64 // open files and connections that the process may have
}

// Figures asks for them. They need no plugin.
func (n *Node) Figures(ctx context.Context) (Figures, error) {
	name, err := n.Name(ctx)
	if err != nil {
		return Figures{}, err
	}
	a, err := Fetch[struct {
		Load1       string `json:"load1"`
		Load5       string `json:"load5"`
		Load15      string `json:"load15"`
		MemoryTotal int64  `json:"memory_total"`
		MemoryUsed  int64  `json:"memory_used"`
		Available   int64  `json:"process_available"`
		Used        int64  `json:"process_used"`
		Connections int64  `json:"connections"`
		MaxFiles    int64  `json:"max_fds"`
	}](n.V3.GetNode(ctx, name))
	if err != nil {
		return Figures{}, err
	}
	v := a.Value
	return Figures{
		Load1: v.Load1, Load5: v.Load5, Load15: v.Load15,
		ProcessCount: v.Used, ProcessLimit: v.Available, Connections: v.Connections, MaxFiles: v.MaxFiles,
		MemoryTotal: v.MemoryTotal, MemoryUsed: v.MemoryUsed,
	}, nil
}

// HasPlugin says whether a plugin is in the list, with or without a prefix.
func HasPlugin(all nodeapi.PluginList, name string) bool {
	for _, p := range all {
		if bare(p.Name) == bare(name) {
			return true
		}
	}
	return false
}

func bare(plugin string) string {
	for _, prefix := range []string{"emqx_", "emqttd_", "emq_"} {
		if rest, ok := strings.CutPrefix(plugin, prefix); ok {
			return rest
		}
	}
	return plugin
}
