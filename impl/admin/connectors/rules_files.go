package connectors

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// digests identifies the rules and sinks in a node's configuration; see rules.Engine.FileDigests.
type digests = map[string][]byte

const filesInterval = 10 * time.Second

// Run raises an alarm while this node's configuration has other rules or sinks than that of another node. It returns
// when ctx is done.
func (s *Rules) Run(ctx context.Context) {
	shown := ""
	s.cluster.Engine.Scheduler().Run(ctx, filesInterval, func() periodic.Pace {
		difference := s.compareFiles(ctx)
		if difference != shown {
			s.cluster.Engine.Alarms().Clear(alarm.RuleFilesDiffer.ID())
		}
		shown = difference
		if difference != "" {
			s.cluster.Engine.Alarms().Raise(alarm.RuleFilesDiffer.New(
				difference + "; a message's rows depend on the node that accepts it until the files are equal and reloaded"))
		}
		return periodic.Relaxed
	})
}

// compareFiles describes a difference between this node and another, or returns "". A node without rules and sinks in
// its file asks nobody, because a node that has some notices the difference.
func (s *Rules) compareFiles(ctx context.Context) string {
	e, err := s.engine()
	if err != nil {
		return ""
	}
	own := e.FileDigests()
	if len(own) == 0 {
		return ""
	}
	nodes, _ := askFiles.Ask(ctx, s.cluster, "", struct{}{}) // unreachable nodes have their own alert
	for _, node := range nodes {
		all := maps.Clone(own)
		maps.Copy(all, node.Value)
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return bytes.Equal(own[name], node.Value[name]) })
		if len(names) > 0 && node.Node != s.cluster.NodeName() {
			return fmt.Sprintf("node %s differs in %s", node.Node, strings.Join(names[:min(len(names), 5)], ", "))
		}
	}
	return ""
}
