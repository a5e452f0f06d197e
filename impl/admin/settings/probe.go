package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// askProbe has a node try a plugin's server. Each node does that itself, because it has its own file and its own address.
const askProbe admin.Query[probeRequest, []api.PluginCheck] = "plugins.probe"

type probeRequest struct {
	Plugin    string // without prefix
	Purpose   probePurpose
	Overrides config.Overrides // the node's runtime settings after the change; not used before loading
	Given     []string         // the keys whose values come with the change
	IsStrict  bool             // any new error of the server counts as a rejection
}

// currentLogin is the subject of a check that says that the settings in effect have cost a failed login.
const currentLogin = "current login"

// probeBudget is the time after which no further node is asked. One node that hangs does not use it up.
const probeBudget = admin.ChangeTimeout + 2*time.Second

type probePurpose string

const (
	forTest   probePurpose = "test"
	forLoad   probePurpose = "load"
	forChange probePurpose = "change"
)

// TestPlugin tries the settings that a change would give a plugin, and stores nothing. Errors: UnknownPlugin, UnknownNode, BadParam,
// Conflict, Retryable.
func (s *Service) TestPlugin(ctx context.Context, plugin string, in api.PluginSettingsChange) (out api.PluginTestResult, err error) {
	plugin = plugins.BareName(plugin)
	audit.Target(ctx, onNodeName("plugin "+plugin, in.Node))
	c, err := s.translatePluginChange(plugin, in)
	if err != nil {
		return out, err
	}
	if !s.cluster.Plugins.CanProbe(plugin) {
		return out, admin.Fail(admin.BadParam, "plugin "+plugin+" has no server to test")
	}
	c.needsAll = false
	p, err := s.newPlan(ctx, c)
	if err != nil {
		return out, err
	}
	if err := p.build(); err != nil {
		return out, err
	}
	out.Items, err = probeNodes(ctx, p.nodes, p.askProbe(plugin, forTest))
	out.Ok = !slices.ContainsFunc(out.Items, func(c api.PluginCheck) bool { return c.Outcome != api.PluginCheckPassed })
	return out, err
}

// checkLoad refuses to load a plugin whose server rejects the login of one of the nodes.
func (s *Service) checkLoad(ctx context.Context, nodes []admin.Node, plugin string, in api.PluginLoaded) error {
	if !in.Loaded || in.Force || !s.cluster.Plugins.CanProbe(plugin) {
		return nil
	}
	checks, err := probeNodes(ctx, nodes, askProbe.With(probeRequest{Plugin: plugin, Purpose: forLoad}))
	if err != nil {
		return err
	}
	for _, c := range checks {
		if c.Outcome == api.PluginCheckFailed && c.Subject != plugins.SettingsSubject { // invalid settings fail the load itself
			admin.Warn(ctx, "plugin %s fails the check %q on node %s: %s", plugin, c.Subject, c.Node, c.Detail)
		}
	}
	return refuseRejected(checks, admin.PluginRefused, plugin)
}

// checkServers refuses a change that sends a stored secret to another server, or makes a server reject the login of a running plugin.
func (s *Service) checkServers(ctx context.Context, p *plan) error {
	changed := map[string]bool{p.unsetPlugin: true}
	for _, name := range slices.Concat(p.Unset, p.reset, slices.Collect(maps.Keys(p.Set))) {
		changed[p.pluginOf(name)] = true
	}
	nodes := p.respondingNodes()
	for _, plugin := range slices.Sorted(maps.Keys(changed)) {
		if p.Force || !s.cluster.Plugins.CanProbe(plugin) {
			continue
		}
		checks, err := probeNodes(ctx, nodes, p.askProbe(plugin, forChange))
		if err != nil {
			return err
		}
		if err := refuseRejected(checks, admin.Conflict, plugin); err != nil {
			return err
		}
	}
	return nil
}

func isRejected(c api.PluginCheck) bool { return c.Outcome == api.PluginCheckRejected }

func refuseRejected(checks []api.PluginCheck, kind admin.Kind, plugin string) error {
	i := slices.IndexFunc(checks, isRejected)
	if i < 0 {
		return nil
	}
	return &admin.Error{Kind: kind, Code: admin.LoginRejected, Message: fmt.Sprintf(
		"nothing was changed, because the server of %s rejects the login of node %s: %s; correct the plugin's settings "+
			"(lacewing ctl config set KEY=NAME PASSWORD_KEY changes a username and its password together), or override this with --force (force: true)",
		plugin, checks[i].Node, checks[i].Detail)}
}

// askProbe returns the call that probes a plugin with the planned settings.
func (p *plan) askProbe(plugin string, purpose probePurpose) func(context.Context, admin.Node) ([]api.PluginCheck, error) {
	return func(ctx context.Context, n admin.Node) ([]api.PluginCheck, error) {
		return askProbe.With(probeRequest{plugin, purpose, overridesOf(p.after, n.ID()), p.written, p.offersForce})(ctx, n)
	}
}

// probeNodes returns the checks of all nodes. A node that is down, runs an older release or is skipped has one inconclusive check.
//
// The nodes usually share an account, which a few failed logins can lock. They therefore take turns, and the first failed login ends that.
func probeNodes(ctx context.Context, nodes []admin.Node, ask func(context.Context, admin.Node) ([]api.PluginCheck, error)) ([]api.PluginCheck, error) {
	all := []api.PluginCheck{}
	began := time.Now()
	askInTurn := func(n admin.Node) ([]api.PluginCheck, error) {
		if slices.ContainsFunc(all, func(c api.PluginCheck) bool { return isRejected(c) || c.Subject == currentLogin }) {
			return nil, errors.New("skipped, because another failed login could lock the account")
		}
		if time.Since(began) > probeBudget {
			return nil, errors.New("skipped, because the other nodes took too long")
		}
		ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout)
		defer cancel()
		return ask(ctx, n)
	}
	for _, n := range nodes {
		switch checks, err := askInTurn(n); {
		case err == nil:
			all = append(all, checks...)
		case admin.KindOf(err) == admin.BadParam:
			return nil, err
		default:
			all = append(all, api.PluginCheck{Node: n.Name(), Subject: "login", Outcome: api.PluginCheckInconclusive, Detail: err.Error()})
		}
	}
	return all, ctx.Err() // a canceled probe must not count as an unreachable server
}

// probe handles askProbe on this node.
func (s *Service) probe(ctx context.Context, r probeRequest) ([]api.PluginCheck, error) {
	set, current := s.cluster.Plugins, s.cluster.Config()
	_, isRunning := set.Running(r.Plugin)
	switch {
	case !set.CanProbe(r.Plugin):
		return nil, admin.FailOn(admin.PluginAbsent, r.Plugin, "this node cannot test the plugin")
	case r.Purpose == forLoad && isRunning:
		return nil, nil
	case r.Purpose == forLoad:
		return s.runProbe(ctx, r.Plugin, current, plugins.ProbeLogin), nil
	case r.Purpose == forChange && !isRunning && set.HasDefaultServer(r.Plugin, current):
		return nil, nil // the first setup may store the secret before the address
	}
	next := s.host.ConfigWith(r.Overrides)
	var faults []error
	for _, key := range set.RedirectedSecrets(r.Plugin, current, next, r.Given) {
		faults = append(faults, fmt.Errorf("%s: the server has changed, so enter this secret again in the same change", key))
	}
	switch {
	case len(faults) > 0 && (r.Purpose == forTest || len(r.Given) > 0): // a mere return to the file names no server
		return nil, admin.Fail(admin.BadParam, errors.Join(faults...).Error())
	case r.Purpose == forTest:
		return s.runProbe(ctx, r.Plugin, next, plugins.ProbeQueries), nil
	case !isRunning || len(config.Diff(current, next)) == 0:
		return nil, nil
	}
	return s.compareProbes(ctx, r, current, next), nil
}

// compareProbes returns the checks of the next settings of a running plugin. A login that is already rejected may be corrected one key at
// a time, so the next settings are then not tried.
func (s *Service) compareProbes(ctx context.Context, r probeRequest, current, next *config.Config) []api.PluginCheck {
	if s.cluster.Plugins.Logins()[r.Plugin].Rejection != nil {
		return nil
	}
	before := s.runProbe(ctx, r.Plugin, current, plugins.ProbeLogin)
	if slices.ContainsFunc(before, isRejected) {
		return []api.PluginCheck{{Node: s.cluster.NodeName(), Subject: currentLogin, Outcome: api.PluginCheckInconclusive}}
	}
	errorOutcomes := listErrorOutcomes(r.Plugin, current, next)
	checks := s.runProbe(ctx, r.Plugin, next, plugins.ProbeLogin)
	for i, c := range checks {
		hasPassed := slices.Contains(before, api.PluginCheck{Node: c.Node, Subject: c.Subject, Outcome: api.PluginCheckPassed})
		if r.IsStrict && hasPassed && slices.Contains(errorOutcomes, c.Outcome) && c.Subject != plugins.SettingsSubject {
			checks[i].Outcome = api.PluginCheckRejected
		}
	}
	return checks
}

// listErrorOutcomes returns the outcomes that show a change to be wrong, if the current settings have just passed.
func listErrorOutcomes(plugin string, current, next *config.Config) []api.PluginCheckOutcome {
	besideSecrets := slices.DeleteFunc(config.Diff(current, next), func(c config.Change) bool {
		k, _, _ := next.Table().Lookup(c.Key)
		return k.Plugin != plugin || k.Type == config.SecretT || c.Old == c.New // the password in a URL is masked
	})
	outcomes := []api.PluginCheckOutcome{api.PluginCheckFailed}
	switch {
	case len(besideSecrets) == 0: // an ambiguous answer, such as HTTP status 401, can only be about the broker's login
		return append(outcomes, api.PluginCheckInconclusive)
	case len(besideSecrets) == 1 && strings.HasSuffix(besideSecrets[0].Key, ".ssl"): // a port without TLS drops the handshake
		return append(outcomes, api.PluginCheckUnreachable)
	}
	return outcomes
}

func (s *Service) runProbe(ctx context.Context, plugin string, cfg *config.Config, depth plugins.ProbeDepth) (rows []api.PluginCheck) {
	for _, c := range s.cluster.Plugins.Probe(ctx, plugin, cfg, depth) {
		row := api.PluginCheck{Node: s.cluster.NodeName(), Subject: c.Subject, Outcome: api.PluginCheckOutcome(c.Outcome)}
		if c.Why != nil {
			row.Detail = c.Why.Error()
		}
		rows = append(rows, row)
	}
	return rows
}
