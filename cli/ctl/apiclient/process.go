package apiclient

import (
	"context"
	"strings"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// ProcessInfo describes the current resource usage of a node's process and its host.
type ProcessInfo struct {
	Load1, Load5, Load15       string // load averages, with two decimals
	MemoryTotal, MemoryUsed    int64  // memory of the Go runtime, in bytes
	ProcessCount, ProcessLimit int64  // number of goroutines, and the limit that the EMQ API reports
	Connections                int64
	MaxFiles                   int64 // limit on open files and connections
}

// ProcessInfo returns the node's resource usage. It works without the recon plugin.
func (n *Node) ProcessInfo(ctx context.Context) (ProcessInfo, error) {
	name, err := n.Name(ctx)
	if err != nil {
		return ProcessInfo{}, err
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
		return ProcessInfo{}, err
	}
	v := a.Value
	return ProcessInfo{
		Load1: v.Load1, Load5: v.Load5, Load15: v.Load15,
		ProcessCount: v.Used, ProcessLimit: v.Available, Connections: v.Connections, MaxFiles: v.MaxFiles,
		MemoryTotal: v.MemoryTotal, MemoryUsed: v.MemoryUsed,
	}, nil
}

// HasPlugin reports whether a plugin is in the list. The name may have an EMQ prefix.
func HasPlugin(all nodeapi.PluginList, name string) bool {
	for _, p := range all {
		if withoutEMQPrefix(p.Name) == withoutEMQPrefix(name) {
			return true
		}
	}
	return false
}

func withoutEMQPrefix(plugin string) string {
	for _, prefix := range []string{"emqx_", "emqttd_", "emq_"} {
		if rest, ok := strings.CutPrefix(plugin, prefix); ok {
			return rest
		}
	}
	return plugin
}
