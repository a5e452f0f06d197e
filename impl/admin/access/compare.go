package access

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// compareInterval is how often the leader compares the nodes' access settings.
const compareInterval = 5 * time.Second

// differences are the alarms for nodes that treat the same client differently. find describes a difference, or returns "".
var differences = []struct {
	alarm  *alarm.Definition
	advice string
	find   func([]admin.Of[nodeState]) string
}{
	{alarm.AccessRulesDiffer,
		"Resolve any metadata_stale alarm first. To give all nodes the same rules, run: lacewing ctl acl import FILE",
		compareRules},
	{alarm.AuthPluginsDiffer, "To load a plugin everywhere, run: lacewing ctl plugins load NAME --all-nodes",
		compareBy(func(s nodeState) (key, text string) {
			text = listOrNone(s.AuthPlugins)
			return text, text
		})},
	{alarm.AuthSettingsDiffer, "Finish any rolling upgrade first. Correct and reload the nodes' files, or run: lacewing ctl config set KEY VALUE", compareAccessSettings},
	{alarm.CRLsDiffer, "Copy the current CRL file to every node", compareCRLs},
}

// compareBy compares the nodes by the key that describe returns. Its text says what a node has.
func compareBy(describe func(nodeState) (key, text string)) func([]admin.Of[nodeState]) string {
	return func(states []admin.Of[nodeState]) string { return describeDifference(states, describe) }
}

func compareRules(states []admin.Of[nodeState]) string {
	found := describeDifference(states, func(s nodeState) (key, text string) {
		return s.Rules.Digest, fmt.Sprintf("%s rules with checksum %.8s", strings.ReplaceAll(string(s.Rules.Source), "_", "-"), s.Rules.Digest)
	})
	if cause := findTranslationDifference(states); found != "" && cause != "" {
		found += "; " + cause
	}
	return found
}

// compareCRLs accepts a tiebreaker that has only some of another node's lists, because it loads none for the listeners of clients.
func compareCRLs(states []admin.Of[nodeState]) string {
	hasSubset := func(s admin.Of[nodeState]) bool {
		hasAll := func(other admin.Of[nodeState]) bool {
			isMissing := func(crl string) bool { return !slices.Contains(other.Value.CRLs, crl) }
			return other.Node != s.Node && !slices.ContainsFunc(s.Value.CRLs, isMissing)
		}
		return s.Value.Guards != nil && s.Value.Guards.IsTiebreaker && slices.ContainsFunc(states, hasAll)
	}
	return describeDifference(slices.DeleteFunc(slices.Clone(states), hasSubset), func(s nodeState) (key, text string) {
		text = listOrNone(s.CRLs)
		return text, "checksum " + text
	})
}

// compareAccessSettings names the settings that differ between the nodes. It omits the values, which may be secrets. It compares all pairs,
// because two nodes may share a listener that the first node lacks.
func compareAccessSettings(states []admin.Of[nodeState]) string {
	found := compareClientCAs(states)
	for i, s := range states {
		var named []string
		for _, other := range states[:i] {
			keys := slices.DeleteFunc(s.Value.differingKeys(other.Value), func(key string) bool { return slices.Contains(named, key) })
			if len(keys) > 0 {
				named = append(named, keys...)
				found = append(found, fmt.Sprintf("%s and %s differ in %s", other.Node, s.Node, strings.Join(keys, ", ")))
			}
		}
	}
	if difference := findTranslationDifference(states); difference != "" {
		found = append(found, difference)
	}
	return strings.Join(found, "; ")
}

func listOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// compareNodes raises the alarms in differences. Only the leader does, so that the cluster has each of them once. A
// difference must be found twice in a row, because a change reaches the nodes at slightly different times.
func (s *Service) compareNodes(ctx context.Context) {
	previous := make([]string, len(differences))
	s.cluster.Engine.Scheduler().Run(ctx, compareInterval, func() periodic.Pace {
		var states []admin.Of[nodeState]
		if s.cluster.Store.Leads() && len(s.cluster.Peers()) > 0 {
			states, _ = readComparableStates(ctx, s.cluster) // it fails only when the node stops
		}
		for i, d := range differences {
			found := d.find(states)
			if found == "" {
				s.cluster.Engine.Alarms().Clear(d.alarm.ID())
			} else if previous[i] != "" {
				admin.SetAlarm(s.cluster.Engine.Alarms(), d.alarm.New(found+". "+d.advice))
			}
			previous[i] = found
		}
		return periodic.Relaxed
	})
}

// readComparableStates omits the new nodes that wait for settings. They admit no client, and their own alert says what they lack.
func readComparableStates(ctx context.Context, c *admin.Cluster) ([]admin.Of[nodeState], error) {
	states, err := askAccessState.Ask(ctx, c, "", struct{}{})
	return slices.DeleteFunc(states, func(s admin.Of[nodeState]) bool { return s.Value.IsInheriting }), err
}

// describeDifference groups the nodes by their keys. It returns "" if there is only one group.
func describeDifference(states []admin.Of[nodeState], describe func(nodeState) (key, text string)) string {
	var keys, texts, nodes []string
	for _, s := range states {
		key, text := describe(s.Value)
		if i := slices.Index(keys, key); i >= 0 {
			nodes[i] += ", " + s.Node
		} else {
			keys, texts, nodes = append(keys, key), append(texts, text), append(nodes, s.Node)
		}
	}
	if len(keys) < 2 {
		return ""
	}
	for i := range nodes {
		nodes[i] += " (" + texts[i] + ")"
	}
	return strings.Join(nodes, "; ")
}

// ReportDifferences compares the nodes now, and calls report for each way in which they treat the same client differently.
func ReportDifferences(ctx context.Context, c *admin.Cluster, report func(difference, advice string)) error {
	states, err := readComparableStates(ctx, c)
	for _, d := range differences {
		if found := d.find(states); found != "" {
			report(admin.Sentence(d.alarm.Title, found), d.advice)
		}
	}
	return err
}

// compareClientCAs describes the listeners that trust different CAs on the nodes that have them.
func compareClientCAs(states []admin.Of[nodeState]) (found []string) {
	having := map[string][]admin.Of[nodeState]{}
	for _, s := range states {
		for listener := range s.Value.ClientCAs {
			having[listener] = append(having[listener], s)
		}
	}
	for _, listener := range slices.Sorted(maps.Keys(having)) {
		describe := func(s nodeState) (key, text string) { return s.ClientCAs[listener], s.ClientCAs[listener] }
		if difference := describeDifference(having[listener], describe); difference != "" {
			found = append(found, "the CAs of "+listener+".cacertfile differ ("+difference+")")
		}
	}
	return found
}
