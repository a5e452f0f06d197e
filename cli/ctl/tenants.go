package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

func (s *session) tenantsCommand() *cobra.Command {
	return group("tenants", "Separate the clients of several customers",
		leaf("list", "List tenants with their usage", s.listTenants),
		leaf("show <name>", "Show a tenant's usage and quotas", s.showTenant),
		s.addTenantCommand(),
		s.setTenantCommand(),
		leaf("delete <name>", "Delete a tenant with its sessions, messages, users and bans", s.deleteTenant),
	)
}

func tenantState(t api.Tenant) string {
	if t.Deleting {
		return "deleting"
	}
	return "active"
}

func (s *session) listTenants(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.TenantList](s.Lacewing.ListTenants(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no tenants", "NAME", "STATE", "CONNECTIONS", "SESSIONS", "SUBSCRIPTIONS", "STORAGE", "REJECTED")
	for _, t := range a.Value.Items {
		u := t.Usage
		if err := p.row(t, t.Name, tenantState(t), u.Connections, u.Sessions, u.Subscriptions, bytesize.Format(u.StorageBytes), u.Rejected); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) showTenant(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.Tenant](s.Lacewing.GetTenant(cmd.Context(), args[0]))
	return s.show(cmd, a.Raw, err, func() error {
		t, u, h := a.Value, a.Value.Usage, a.Value.Highest
		against := func(total, highest any, quota string) string {
			if quota == "0" {
				return fmt.Sprint(total, " (no limit)")
			}
			if t.Scope == api.QuotasPerCluster {
				return fmt.Sprint(total, " of ", quota)
			}
			return fmt.Sprintf("%v (%v of %s on the fullest node)", total, highest, quota)
		}
		pairs := [][2]any{
			{"name", t.Name}, {"state", tenantState(t)}, {"scope", string(cmp.Or(t.Scope, api.QuotasPerNode))},
			{"when full", string(cmp.Or(t.WhenFull, api.WhenFullAsZone))}, {"zone", cmp.Or(t.Zone, "-")},
			{"connections", against(u.Connections, h.Connections, fmt.Sprint(t.MaxConnections))},
			{"sessions", against(u.Sessions, h.Sessions, fmt.Sprint(t.MaxSessions))},
			{"subscriptions", against(u.Subscriptions, h.Subscriptions, fmt.Sprint(t.MaxSubscriptions))},
			{"storage", against(bytesize.Format(u.StorageBytes), bytesize.Format(h.StorageBytes), t.MaxStorage)},
			{"publish limit", describeRate(t.PublishLimit)}, {"retained", u.Retained}, {"messages in", u.MessagesIn}, {"messages out", u.MessagesOut}, {"rejected", u.Rejected},
			{"dropped", u.Dropped}, {"bytes in", u.BytesIn}, {"bytes out", u.BytesOut},
		}
		return s.printPairs(cmd, pairs)
	})
}

// quotaValue is a flag for a count. Unlike an int flag, it does not read a leading zero as octal.
type quotaValue int

func (q *quotaValue) String() string { return strconv.Itoa(int(*q)) }

func (q *quotaValue) Type() string { return "int" }

func (q *quotaValue) Set(text string) error {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n < 0 {
		return errors.New("write a whole number such as 5000, or 0 for no limit")
	}
	*q = quotaValue(n)
	return nil
}

// choiceValue is a flag for one of a few words. It ignores letter case, and takes a hyphen for an underscore.
type choiceValue struct {
	choices []string
	chosen  string
}

func (v *choiceValue) String() string { return v.chosen }

func (v *choiceValue) Type() string { return "string" }

func (v *choiceValue) Set(text string) error {
	if v.chosen = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(text)), "-", "_"); !slices.Contains(v.choices, v.chosen) {
		return errors.New("write one of " + strings.Join(v.choices, ", "))
	}
	return nil
}

// warnOfOpenTenant warns of the node's settings that leave a tenant unprotected. zone is the zone that it has just been given, or nil.
func (s *session) warnOfOpenTenant(cmd *cobra.Command, tenant string, zone *string) {
	a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](s.Control.EffectiveConfigs(cmd.Context()))
	if err != nil {
		note(cmd, "warning: cannot check whether anonymous access is off: %v", err)
		return
	}
	isOn := map[string]bool{}
	for _, r := range a.Value {
		isOn[r.Key] = r.Value == "true" || r.Value == "on"
	}
	for _, key := range []string{"mqtt.allow_anonymous", "zone.external.allow_anonymous"} {
		if isOn[key] {
			note(cmd, "warning: anonymous access is on, so unknown clients can connect, and can join the tenant of a listener; run: lacewing ctl config set %s false", key)
			break
		}
	}
	if zone == nil {
		return
	}
	key := "zone." + strings.TrimSpace(*zone) + ".enable_acl"
	if on, known := isOn[key]; known && !on {
		note(cmd, "warning: access rules do not apply to the tenant's clients, because %s is off", key)
	}
	warnOfZoneDifferences(cmd, a.Value, tenant, strings.TrimSpace(*zone))
}

// warnOfZoneDifferences lists the keys in which a tenant's zone differs from the zones that it replaces. These are the zones of the
// tenant's own listeners, or else the zone external.
func warnOfZoneDifferences(cmd *cobra.Command, settings []nodeapi.EffectiveConfig, tenant, zone string) {
	values := map[string]string{}
	for _, r := range settings {
		values[r.Key] = r.Value
	}
	var replaced []string
	for _, r := range settings {
		if listener, ok := strings.CutSuffix(r.Key, ".tenant"); ok && r.Value == tenant && !slices.Contains(replaced, values[listener+".zone"]) {
			replaced = append(replaced, values[listener+".zone"])
		}
	}
	if replaced == nil {
		replaced = []string{"external"}
	}
	for _, other := range replaced {
		var differences []string
		for _, r := range settings {
			key, ofZone := strings.CutPrefix(r.Key, "zone."+zone+".")
			if was, known := values["zone."+other+"."+key]; ofZone && known && was != r.Value {
				differences = append(differences, fmt.Sprintf("%s is %q instead of %q", key, r.Value, was))
			}
		}
		if differences != nil {
			note(cmd, "warning: the zone %s replaces all settings of the zone %s: %s", zone, other, strings.Join(differences, ", "))
			note(cmd, "a client must still meet the rules for connecting of both zones, such as allow_anonymous")
		}
	}
}

// addQuotaFlags adds the flags for a tenant's quotas, and returns a function that collects those that were given.
func addQuotaFlags(c *cobra.Command) func() api.TenantSpec {
	f := c.Flags()
	connections, sessions, subscriptions := new(int), new(int), new(int)
	f.Var((*quotaValue)(connections), "max-connections", "allow `N` connected clients; 0 means no limit")
	f.Var((*quotaValue)(sessions), "max-sessions", "allow `N` sessions; 0 means no limit")
	f.Var((*quotaValue)(subscriptions), "max-subscriptions", "allow `N` subscriptions; 0 means no limit")
	rate := f.String("publish-limit", "", "allow `RATE[,BURST]` messages per second; 0 means no limit")
	storage := f.String("max-storage", "", "allow `SIZE` of stored messages; 0 means no limit")
	zone := f.String("zone", "", "apply the settings of `ZONE` to the tenant's clients instead of the listener's zone")
	scope, whenFull := &choiceValue{choices: []string{"node", "cluster"}}, &choiceValue{choices: []string{"drop_oldest", "refuse", "zone"}}
	f.Var(scope, "scope", "apply the quotas to each node (the default) or to the whole cluster: `node|cluster`")
	f.Var(whenFull, "when-full", "choose what a full queue does: `drop_oldest|refuse|zone`")
	return func() api.TenantSpec {
		return api.TenantSpec{
			Scope: ifChanged(c, "scope", (*api.TenantScope)(&scope.chosen)), WhenFull: ifChanged(c, "when-full", (*api.TenantWhenFull)(&whenFull.chosen)),
			MaxConnections: ifChanged(c, "max-connections", connections), MaxSessions: ifChanged(c, "max-sessions", sessions),
			MaxSubscriptions: ifChanged(c, "max-subscriptions", subscriptions), PublishLimit: ifChanged(c, "publish-limit", rate),
			MaxStorage: ifChanged(c, "max-storage", storage), Zone: ifChanged(c, "zone", zone),
		}
	}
}

// describeRate spells out a rate such as 2,500, which looks like one number.
func describeRate(text string) string {
	perSecond, burst, err := config.ParseRate(text)
	switch {
	case err != nil:
		return text
	case perSecond == 0:
		return "no limit"
	case perSecond == float64(burst):
		return fmt.Sprintf("%d per second", burst)
	case perSecond < 100: // a rate with a period can be a fraction
		return fmt.Sprintf("%.3g per second, burst %d", perSecond, burst)
	}
	return fmt.Sprintf("%.0f per second, burst %d", perSecond, burst)
}

// explainPublishLimit says how a limit with a comma was understood.
func explainPublishLimit(cmd *cobra.Command, limit *string) {
	if limit != nil && strings.Contains(*limit, ",") {
		note(cmd, "the publish limit is %s", describeRate(*limit))
	}
}

// ifChanged returns the value of a flag, or nil if the flag was not given.
func ifChanged[T any](c *cobra.Command, flag string, value *T) *T {
	if c.Flags().Changed(flag) {
		return value
	}
	return nil
}

func (s *session) addTenantCommand() *cobra.Command {
	var quotas func() api.TenantSpec
	c := leaf("add <name>", "Add a tenant", func(cmd *cobra.Command, args []string) error {
		spec := quotas()
		spec.Name = &args[0]
		if err := apiclient.Do(s.Lacewing.CreateTenant(cmd.Context(), spec)); err != nil {
			return err
		}
		defer s.warnOfOpenTenant(cmd, args[0], spec.Zone)
		defer explainPublishLimit(cmd, spec.PublishLimit)
		return s.report(cmd, "created tenant %s; the usernames of its clients begin with %[1]s:", args[0])
	})
	quotas = addQuotaFlags(c)
	return c
}

func (s *session) setTenantCommand() *cobra.Command {
	var quotas func() api.TenantSpec
	c := leaf("set <name>", "Change a tenant's quotas", func(cmd *cobra.Command, args []string) error {
		spec := quotas()
		if spec == (api.TenantSpec{}) {
			return errors.New("give at least one quota, such as --max-connections")
		}
		err := apiclient.Do(s.Lacewing.GetTenant(cmd.Context(), args[0])) // the next request would create a misspelled tenant
		if err == nil {
			err = apiclient.Do(s.Lacewing.PutTenant(cmd.Context(), args[0], spec))
		}
		if err != nil {
			return err
		}
		defer s.warnOfOpenTenant(cmd, args[0], spec.Zone)
		defer explainPublishLimit(cmd, spec.PublishLimit)
		return s.report(cmd, "updated tenant %s", args[0])
	})
	quotas = addQuotaFlags(c)
	return withAliases(c, "update")
}

func (s *session) deleteTenant(cmd *cobra.Command, args []string) error {
	resp, err := s.Lacewing.DeleteTenant(cmd.Context(), args[0])
	if err := apiclient.Do(resp, err); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusAccepted {
		return s.report(cmd, "closed tenant %s; it is listed as deleting until every node has removed its data", args[0])
	}
	return s.report(cmd, "deleted tenant %s", args[0])
}
