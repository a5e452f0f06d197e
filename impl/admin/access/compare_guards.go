package access

import (
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// guards describes the settings of one node that restrict its clients.
type guards struct {
	Digests   map[string]config.Digest // see config.Config.GuardDigests
	Plugins   []string                 // the active ones
	Listeners map[string]address       // the MQTT listeners that are not off, by key
	// IsTranslated says whether the node runs with the configuration of EMQX 5.
	IsTranslated bool
	IsTiebreaker bool // it opens none of its Listeners, so their addresses do not matter
}

type address struct {
	Text      string
	IsDefault bool
}

func readGuards(cfg *config.Config, active, authPlugins []string) *guards {
	g := &guards{Digests: cfg.GuardDigests(authPlugins), Plugins: active, Listeners: map[string]address{}, IsTranslated: cfg.Translation().Applies()}
	g.IsTiebreaker = cfg.IsTiebreaker()
	for _, l := range cfg.Listeners() {
		origin, _ := cfg.Origin(l.Key())
		g.Listeners[l.Key()] = address{l.Address, origin == config.OriginDefault}
	}
	return g
}

// applies reports whether the node has the listener or the plugin that a key belongs to.
func (g *guards) applies(key string, d config.Digest) bool {
	if listener := config.ListenerOf(key); listener != "" {
		return g.Listeners[listener].Text != ""
	}
	return d.Plugin == "" || slices.Contains(g.Plugins, d.Plugin)
}

// addDifferences adds the keys for which other lacks the value that g has. Addresses may differ, unless nobody has chosen the wider one.
func (g *guards) addDifferences(other *guards, keys map[string]bool) {
	for key, d := range g.Digests {
		if d != other.Digests[key] && g.applies(key, d) && other.applies(key, d) {
			keys[key] = true
		}
	}
	if g.IsTiebreaker || other.IsTiebreaker {
		return
	}
	for key, a := range g.Listeners {
		if a.IsDefault && config.IsWider(a.Text, other.Listeners[key].Text) {
			keys[key] = true
		}
	}
}

// differingKeys returns the guards in which two nodes differ, sorted.
func (s nodeState) differingKeys(other nodeState) []string {
	keys := map[string]bool{}
	if s.NoMatch != other.NoMatch {
		keys["mqtt.acl_nomatch"] = true
	}
	if s.Guards != nil && other.Guards != nil {
		s.Guards.addDifferences(other.Guards, keys)
		other.Guards.addDifferences(s.Guards, keys)
	}
	return slices.Sorted(maps.Keys(keys))
}

// findTranslationDifference names the nodes that run with the configuration of EMQX 5, if others do not. That explains other differences,
// although the nodes' files may agree. It returns "" if the nodes are alike.
func findTranslationDifference(states []admin.Of[nodeState]) string {
	nodes := map[bool][]string{}
	for _, s := range states {
		if g := s.Value.Guards; g != nil {
			nodes[g.IsTranslated] = append(nodes[g.IsTranslated], s.Node)
		}
	}
	if len(nodes) < 2 {
		return ""
	}
	return "the settings and defaults of EMQX 5 apply on " + strings.Join(nodes[true], ", ") + " but not on " + strings.Join(nodes[false], ", ") +
		", so set " + config.EMQX5Key + " to the same value, on or off, on all nodes and restart them"
}
