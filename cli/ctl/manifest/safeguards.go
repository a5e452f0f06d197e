package manifest

import (
	"context"
	"maps"
	"regexp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// This file finds the plans after which an authentication plugin is loaded but protects nothing.

// lookupKey matches the keys that turn on a plugin's check of logins or of topics.
var lookupKey = regexp.MustCompile(`\.(auth|acl)_(req|cmd|query)(\.collection)?$`)

// warnOfIdlePlugins warns of each plugin of the file that will run with all of its lookups off.
func (p settingsPlan) warnOfIdlePlugins(ctx context.Context) {
	lookups := map[string][]string{}
	for _, key := range p.defaults.Table().Keys() {
		if key.Sole && key.Type == config.String && lookupKey.MatchString(key.Name) && p.willRun(key.Plugin) && !p.reset[key.Plugin] {
			lookups[key.Plugin] = append(lookups[key.Plugin], key.Name)
		}
	}
	for _, plugin := range slices.Sorted(maps.Keys(lookups)) {
		edit := p.edits[plugin]
		isChanged := edit != nil
		if !isChanged && p.pluginLines[plugin] == 0 {
			continue
		}
		for _, node := range p.nodes {
			rows, err := p.describe(ctx, node)
			if err != nil {
				p.warn("%v", err)
				continue
			}
			isOn := func(name string) bool {
				if edit != nil {
					if text, isSet := edit.request.Set[name]; isSet {
						return text != ""
					}
				}
				row := findSetting(rows, name)
				return row.Value != "" && (!isChanged || p.loaded[plugin] || row.Origin != config.OriginDefault.String()) // see showEndingSamples
			}
			if !slices.ContainsFunc(lookups[plugin], isOn) {
				p.warn("plugin %s%s checks no clients, so other plugins and mqtt.allow_anonymous decide every login; set %s", pluginPrefix, plugin, lookups[plugin][0])
			}
		}
	}
}
