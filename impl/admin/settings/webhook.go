package settings

import (
	"context"
	"maps"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const webHookPlugin, webHookRules = "web_hook", "web.hook.rule."

// warnOfLastWebHookRule tells the caller where a change removes the last rule of the web hook. As in EMQ, no rule means all events.
func (p *plan) warnOfLastWebHookRule(ctx context.Context) {
	var nodes []string
	for _, n := range p.states {
		isDeleted := p.unsetPlugin == webHookPlugin && !n.runs(webHookPlugin)
		if !isDeleted && p.removesLastWebHookRule(n) {
			nodes = append(nodes, n.name)
		}
	}
	if len(nodes) > 0 {
		admin.Warn(ctx, "the web hook has no rule left on %s, so it posts all events, including the payload of every message; "+
			"to post nothing, run: lacewing ctl config set %smessage.publish.1 off", strings.Join(nodes, ", "), webHookRules)
	}
}

func (p *plan) removesLastWebHookRule(n nodeState) (hadRule bool) {
	after := map[string]string{} // only the keys of rules matter, and whether their value is a reset
	for name, row := range n.settings {
		// A variable of EMQ replaces one of the default rules, and leaves the others in effect.
		isOfEMQ := row.Origin == config.OriginEnvironment.String() && strings.HasPrefix(row.Source, "EMQ")
		if strings.HasPrefix(name, webHookRules) && n.settings.isSet(name) && !isOfEMQ {
			if hadRule = true; n.hasInFile(name) || p.imported[name] != "" {
				after[name] = row.Value
			}
		}
	}
	maps.Copy(after, p.after[raftstore.Cluster].Values)
	maps.Copy(after, p.after[n.id].Values)
	for name, text := range after {
		if k, _, _ := p.cfg.Table().Lookup(name); strings.HasPrefix(name, webHookRules) && text != k.Reset() {
			return false
		}
	}
	return hadRule
}
