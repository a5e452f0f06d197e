package manifest

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
)

// tryListeners has the reachable nodes check the change of the listeners, so that a plan which would fail there changes nothing.
// A preview only warns of what a node lacks, because a pipeline may install a certificate or free a port before it applies the file.
func (p settingsPlan) tryListeners(ctx context.Context) {
	if p.err() != nil {
		return
	}
	maps.Copy(p.trial.Set, p.listeners.request.Set)
	p.trial.Unset, p.trial.Moved, p.trial.Declared = p.listeners.request.Unset, p.moved, p.declared
	result, err := p.TryOverrides(apiclient.WithWarn(ctx, p.passOnWarning), *p.trial)
	if err != nil {
		reason := trialReason(err)
		refusal := apiclient.Refused(err)
		isInvalid := refusal != nil && (refusal.Status == http.StatusBadRequest || strings.Contains(reason, config.CertLoginNeeds))
		if p.Preview && !isInvalid {
			p.warn("listeners: apply would fail now: %s", reason)
		} else {
			p.fail(p.listeners.line, "listeners: %s", reason)
		}
	}
	if len(result.PendingNodes) > 0 {
		p.warn("listeners: not checked on %s, which did not respond", strings.Join(result.PendingNodes, ", "))
	}
	if result.DisconnectedClients > 0 {
		p.warn("listeners: clients that are disconnected: %d", result.DisconnectedClients)
	}
}

// trialReason returns why a trial has failed.
func trialReason(err error) string {
	return strings.Replace(err.Error(), "nothing was changed, because ", "", 1)
}

// passOnWarning records a node's warning about the listeners, unless it is about a tenant that the file creates after them.
func (p settingsPlan) passOnWarning(text string) {
	if tenants := p.root.fields["tenants"]; tenants != nil {
		if slices.ContainsFunc(tenants.keys, func(name string) bool { return strings.HasSuffix(text, " tenant "+name+" exists") }) {
			return
		}
	}
	p.warn("%s", text)
}

// isLastOfZone reports whether unsetting a key may remove a zone that only runtime values define.
func (p settingsPlan) isLastOfZone(name string) bool {
	zone := config.ZoneOf(name)
	if zone == "" || slices.Contains(p.defaults.Zones(), zone) {
		return false
	}
	return !slices.ContainsFunc(slices.Collect(maps.Keys(p.lines)), func(other string) bool { return config.ZoneOf(other) == zone })
}
