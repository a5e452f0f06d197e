package manifest

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// This file finds the plans after which an authentication plugin is loaded but protects nothing.

// checkPublicSecrets refuses a plan after which a plugin runs with the default of a secret, which everyone knows.
func (p settingsPlan) checkPublicSecrets(ctx context.Context) {
	for _, key := range p.defaults.Table().Keys() {
		if key.Type != config.SecretT || !key.Sole || key.Default == "" || !p.willRun(key.Plugin) {
			continue
		}
		line := cmp.Or(p.lines[key.Name], p.pluginLines[key.Plugin], cmp.Or(p.root.fields[settingsField], p.root).line)
		text := p.texts[key.Name]
		returns := text == key.Default || text != "" && slices.Contains(slices.Collect(maps.Values(key.Compat)), text) ||
			p.reset[key.Plugin] && len(p.inFile[key.Plugin]) < len(p.nodes)
		stays := p.lines[key.Name] == 0 && !p.setsAny(key.Unless) && p.findDefault(ctx, key.Name, line) != ""
		const advice = "with the publicly known default of %s, so anyone could log in; set your own secret, or set the plugin to false under plugins"
		if returns || stays && p.pluginLines[key.Plugin] > 0 {
			p.fail(line, "plugin %s would run "+advice, pluginPrefix+key.Plugin, key.Name)
		} else if stays { // the file has nothing to do with the plugin
			p.warn("plugin %s runs "+advice, pluginPrefix+key.Plugin, key.Name)
		}
	}
}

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
