package manifest

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// This file separates the cluster's values from those of single nodes and of their files. A file has only the former, so it must say
// where they rely on the others.

// separateScopes replaces the values in effect with the cluster's, where nodes have their own.
func (s *runtimeSettings) separateScopes(c *cluster, rows []api.Override, values []api.ClusterValue) {
	inEffect := map[string]map[string]api.Override{} // by key and node
	for _, r := range rows {
		if inEffect[r.Key] == nil {
			inEffect[r.Key] = map[string]api.Override{}
		}
		inEffect[r.Key][r.Node] = r
	}
	for name, o := range s.stored {
		isOfCluster := slices.ContainsFunc(values, func(v api.ClusterValue) bool { return v.Key == name })
		if !isOfCluster && o.Scope == config.OriginNode.String() && isMasked(o.Value) && len(c.nodes) > 1 {
			o.nodes = 1 // the nodes' secrets look alike, but may differ
			s.stored[name] = o
		}
	}
	for _, v := range values {
		o := s.stored[v.Key]
		o.Key, o.Scope, o.reported, o.Value = v.Key, config.OriginCluster.String(), v.Value, maskTokens(v.Key, v.Value)
		o.nodes, o.isMoved = len(c.nodes), v.Moved
		for _, node := range c.nodes {
			if r := inEffect[v.Key][node]; r.Scope != o.Scope && (r.Value != v.Value || isMasked(o.Value)) {
				o.exceptions = append(o.exceptions, node)
			}
		}
		s.stored[v.Key] = o
	}
}

// describeLostExceptions returns the details for a change of the cluster's value, which removes the values of single nodes.
func (o override) describeLostExceptions() (details []string) {
	for _, node := range o.exceptions {
		details = append(details, "- "+o.Key+": the own value of "+node)
	}
	return details
}

// warnOfOmittedGuards names the restrictions that some node has, and that the exported values would not bring back.
func (s *runtimeSettings) warnOfOmittedGuards(e *exporter, exported map[string]string) {
	omitted := map[string][]string{} // keys by the nodes that have them
	nodesOf := map[string][]string{}
	for _, node := range e.nodes {
		for _, row := range e.described[node] {
			key, _, known := e.defaults.Table().Lookup(row.Key)
			restricts := known && key.IsGuard() && row.Origin != config.OriginDefault.String() && !key.IsPermissive(row.Value)
			_, isExported := exported[row.Key]
			if restricts && (!isExported || slices.Contains(s.stored[row.Key].exceptions, node)) {
				nodesOf[row.Key] = append(nodesOf[row.Key], node)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(nodesOf)) {
		nodes := strings.Join(nodesOf[name], ", ")
		omitted[nodes] = append(omitted[nodes], name)
	}
	for _, nodes := range slices.Sorted(maps.Keys(omitted)) {
		e.warn("these keys restrict access on %s, but are not exported, because they are not values of the cluster: %s", nodes, strings.Join(omitted[nodes], ", "))
	}
}

// findMoved returns the listeners whose exported address only moves them. A stored address may lack that mark.
func (s *runtimeSettings) findMoved(c *cluster, exported map[string]string) (listeners []string) {
	for _, name := range slices.Sorted(maps.Keys(exported)) {
		isOwn := name == config.ListenerOf(name) && !c.isPredefined(name)
		if o := s.stored[name]; o.isMoved || (isOwn && s.isInAllFiles(c, func(key string) bool { return key == name })) {
			listeners = append(listeners, name)
		}
	}
	return listeners
}

// findUndefined returns the zones and listeners that the exported values name, and that neither they nor the nodes' files define.
func (s *runtimeSettings) findUndefined(c *cluster, exported map[string]string) []string {
	named, hasKeys := map[string]bool{}, map[string]bool{}
	for name, value := range exported {
		named[instanceOf(name)], hasKeys[instanceOf(name)] = true, true
		if name == config.ListenerOf(name)+".zone" && value != "" {
			named["zone."+value] = true
		}
	}
	delete(named, "")
	return slices.DeleteFunc(slices.Sorted(maps.Keys(named)), func(instance string) bool {
		if zone, isZone := strings.CutPrefix(instance, "zone."); isZone {
			isExported := hasKeys[instance] && config.AssignsZone(exported, zone)
			return isExported || slices.Contains(c.defaults.Zones(), zone) || s.isInAllFiles(c, func(key string) bool { return instanceOf(key) == instance })
		}
		return exported[instance] != "" || c.isPredefined(instance) || s.isInAllFiles(c, func(key string) bool { return key == instance })
	})
}

// isPredefined reports whether a listener has an address by default.
func (c *cluster) isPredefined(listener string) bool { return c.defaults.String(listener) != "" }

// isInAllFiles reports whether the file, the environment or the flags of each node set a key that matches.
func (s *runtimeSettings) isInAllFiles(c *cluster, matches func(key string) bool) bool {
	isOwn := func(row api.DescribedSetting) bool {
		own := []string{config.OriginFile.String(), config.OriginEnvironment.String(), config.OriginFlag.String()}
		return matches(row.Key) && (slices.Contains(own, row.Origin) || s.stored[row.Key].FileSource != "")
	}
	return !slices.ContainsFunc(c.nodes, func(node string) bool { return !slices.ContainsFunc(c.described[node], isOwn) })
}

// instanceOf returns the zone or MQTT listener of a key, such as "zone.plant" or "listener.tcp.plant", or "".
func instanceOf(key string) string {
	if zone := config.ZoneOf(key); zone != "" {
		return "zone." + zone
	}
	return config.ListenerOf(key)
}

// The names of the sections that qualify the settings.
const (
	movedField    = "moved_listeners"
	declaredField = "declared"
)

// nameList is a section that lists zones or listeners. It changes nothing by itself, and an export omits it if it is empty.
type nameList struct {
	field, description string
	items              func(*exporter) []string
	isValid            func(name string, settings *value) bool
	expected           string // describes a valid name
}

func movedListeners() section {
	return nameList{
		field: movedField, description: "The listeners of the nodes' files whose addresses in settings only move them. They never open without those files.",
		items: func(e *exporter) []string { return e.moved },
		isValid: func(name string, settings *value) bool {
			return name == config.ListenerOf(name) && settings != nil && settings.fields[name] != nil
		},
		expected: "a listener whose address is under settings",
	}
}

func declarations() section {
	return nameList{
		field: declaredField, description: "Zones and listeners, such as zone.plant, that settings may name although nothing else defines them.",
		items:    func(e *exporter) []string { return e.declared },
		isValid:  func(name string, _ *value) bool { return name != "" && name == instanceOf(name+".key") },
		expected: "a zone or listener, such as zone.plant or listener.tcp.plant",
	}
}

func (l nameList) name() string { return l.field }

func (l nameList) schema(openapi3.Schemas) *openapi3.Schema {
	return describe(openapi3.NewArraySchema().WithItems(openapi3.NewStringSchema()), l.description)
}

func (nameList) read(context.Context, *cluster) error { return nil }

func (l nameList) export(e *exporter) *yaml.Node {
	out := &yaml.Node{Kind: yaml.SequenceNode}
	for _, name := range l.items(e) {
		out.Content = append(out.Content, textNode(name))
	}
	if len(out.Content) == 0 {
		return nil
	}
	return out
}

func (l nameList) plan(_ context.Context, p *planner, want *value) {
	for _, name := range p.listed(l.field) {
		if !l.isValid(name, p.root.fields[settingsField]) {
			p.fail(want.line, "%s: %q is not %s", l.field, name, l.expected)
		}
	}
}

// listed returns the items of a nameList in the file.
func (p *planner) listed(field string) (names []string) {
	if list := p.root.fields[field]; list != nil {
		for _, item := range list.items {
			names = append(names, item.text())
		}
	}
	return names
}
