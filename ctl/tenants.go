package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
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
		if err := p.row(t, t.Name, tenantState(t), u.Connections, u.Sessions, u.Subscriptions, formatSize(u.StorageBytes), u.Rejected); err != nil {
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
			return fmt.Sprintf("%v (%v of %s on the fullest node)", total, highest, quota)
		}
		publishLimit := t.PublishLimit
		if publishLimit == "0" {
			publishLimit = "no limit"
		}
		return s.printPairs(cmd, [][2]any{
			{"name", t.Name}, {"state", tenantState(t)}, {"zone", cmp.Or(t.Zone, "-")},
			{"connections", against(u.Connections, h.Connections, fmt.Sprint(t.MaxConnections))},
			{"sessions", against(u.Sessions, h.Sessions, fmt.Sprint(t.MaxSessions))},
			{"subscriptions", against(u.Subscriptions, h.Subscriptions, fmt.Sprint(t.MaxSubscriptions))},
			{"storage", against(formatSize(u.StorageBytes), formatSize(h.StorageBytes), t.MaxStorage)},
			{"publish limit", publishLimit}, {"retained", u.Retained}, {"messages in", u.MessagesIn}, {"messages out", u.MessagesOut}, {"rejected", u.Rejected},
		})
	})
}

// addQuotaFlags adds the flags for a tenant's quotas, and returns a function that collects those that were given.
func addQuotaFlags(c *cobra.Command) func() api.TenantSpec {
	f := c.Flags()
	connections := f.Int("max-connections", 0, "allow `N` connected clients on each node; 0 means no limit")
	sessions := f.Int("max-sessions", 0, "allow `N` sessions on each node; 0 means no limit")
	subscriptions := f.Int("max-subscriptions", 0, "allow `N` subscriptions on each node; 0 means no limit")
	rate := f.String("publish-limit", "", "allow `RATE[,BURST]` messages per second on each node; 0 means no limit")
	storage := f.String("max-storage", "", "allow `SIZE` of stored messages on each node; 0 means no limit")
	zone := f.String("zone", "", "apply the settings of `ZONE` to the tenant's clients instead of the listener's zone")
	return func() api.TenantSpec {
		return api.TenantSpec{
			MaxConnections: ifChanged(c, "max-connections", connections), MaxSessions: ifChanged(c, "max-sessions", sessions),
			MaxSubscriptions: ifChanged(c, "max-subscriptions", subscriptions), PublishLimit: ifChanged(c, "publish-limit", rate),
			MaxStorage: ifChanged(c, "max-storage", storage), Zone: ifChanged(c, "zone", zone),
		}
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
		return s.report(cmd, "updated tenant %s", args[0])
	})
	quotas = addQuotaFlags(c)
	return c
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
