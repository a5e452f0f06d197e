package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// MaxTenants is the maximum number of tenants.
const MaxTenants = 10_000

// ErrPrefixInUse means that a device user, a ban, an access list, a group or a member already has the prefix of a new tenant.
var ErrPrefixInUse = errors.New("the prefix is in use")

// Tenant is the definition of a tenant. The store does not interpret its quotas.
type Tenant struct {
	Name             string     `json:"name"`
	MaxConnections   int        `json:"max_connections,omitempty"`
	MaxSessions      int        `json:"max_sessions,omitempty"`
	MaxSubscriptions int        `json:"max_subscriptions,omitempty"`
	PublishLimit     TenantRate `json:"publish_limit,omitzero"`
	MaxStorage       TenantSize `json:"max_storage,omitzero"`
	Zone             string     `json:"zone,omitempty"`
	Deleting         bool       `json:"deleting,omitempty"`
	ClusterScope     bool       `json:"cluster_scope,omitempty"`
	WhenFull         string     `json:"when_full,omitempty"` // "" leaves it to the zone
	Created          int64      `json:"created,omitempty"`   // Unix milliseconds, or 0 if that is unknown
}

// TenantRate is a rate limit as it was written, and its value.
type TenantRate struct {
	Text      string  `json:"text"`
	PerSecond float64 `json:"per_second"`
	Burst     int64   `json:"burst"`
}

// TenantSize is a size as it was written, and its value.
type TenantSize struct {
	Text  string `json:"text"`
	Bytes int64  `json:"bytes"`
}

// TenantQuotas is a change of a tenant. A nil field keeps its value.
type TenantQuotas struct {
	MaxConnections   *int        `json:"max_connections,omitempty"`
	MaxSessions      *int        `json:"max_sessions,omitempty"`
	MaxSubscriptions *int        `json:"max_subscriptions,omitempty"`
	PublishLimit     *TenantRate `json:"publish_limit,omitempty"`
	MaxStorage       *TenantSize `json:"max_storage,omitempty"`
	Zone             *string     `json:"zone,omitempty"`
	ClusterScope     *bool       `json:"cluster_scope,omitempty"`
	WhenFull         *string     `json:"when_full,omitempty"`
}

// With returns t after a change.
func (t Tenant) With(q TenantQuotas) Tenant {
	replace(&t.MaxConnections, q.MaxConnections)
	replace(&t.MaxSessions, q.MaxSessions)
	replace(&t.MaxSubscriptions, q.MaxSubscriptions)
	replace(&t.PublishLimit, q.PublishLimit)
	replace(&t.MaxStorage, q.MaxStorage)
	replace(&t.Zone, q.Zone)
	replace(&t.ClusterScope, q.ClusterScope)
	replace(&t.WhenFull, q.WhenFull)
	return t
}

func replace[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

type tenantTable struct {
	version uint64 // counts the changes; 0 if the log has had no command for tenants
	byName  tree.Map[Tenant]
	traffic tree.Map[trafficRow] // by name
}

// tenantRecord is the record of a tenant in a snapshot.
type tenantRecord struct {
	Tenant
	Traffic *trafficRow `json:"traffic,omitempty"`
}

// tenantStep is a step in the life of a tenant. Numbers are never reused.
type tenantStep uint8

const (
	createTenant tenantStep = 1
	updateTenant tenantStep = 2
	closeTenant  tenantStep = 3
	removeTenant tenantStep = 4
	countTraffic tenantStep = 5 // concerns many tenants
)

// changeTenant is the body of cmdChangeTenant.
type changeTenant struct {
	Step    tenantStep     `json:"step"`
	Name    string         `json:"name"`
	Quotas  TenantQuotas   `json:"quotas,omitzero"`
	Max     int            `json:"max,omitempty"`
	Created int64          `json:"created,omitempty"`
	Traffic *trafficReport `json:"traffic,omitempty"`
}

// Tenants returns the tenants, sorted by name.
func (v View) Tenants() []Tenant { return all(v.s.tenants.byName) }

// Tenant returns a tenant.
func (v View) Tenant(name string) (Tenant, bool) { return tree.Get(v.s.tenants.byName, name) }

// TenantsVersion returns a number that differs after each change of the tenants.
func (v View) TenantsVersion() uint64 { return v.s.tenants.version }

// CreateTenant adds a tenant. created is the value of Tenant.Created.
// Errors: [ErrExists], [ErrPrefixInUse], [ErrLimit], [ErrInvalid].
func (s *Store) CreateTenant(ctx context.Context, name string, created int64, q TenantQuotas) error {
	return s.changeTenant(ctx, changeTenant{Step: createTenant, Name: name, Quotas: q, Max: MaxTenants, Created: created})
}

// UpdateTenant changes the quotas of a tenant. The error is [ErrNotFound] also for a tenant that is being deleted.
func (s *Store) UpdateTenant(ctx context.Context, name string, q TenantQuotas) error {
	return s.changeTenant(ctx, changeTenant{Step: updateTenant, Name: name, Quotas: q})
}

// CloseTenant marks a tenant as being deleted, which cannot be undone. Error: [ErrNotFound].
func (s *Store) CloseTenant(ctx context.Context, name string) error {
	return s.changeTenant(ctx, changeTenant{Step: closeTenant, Name: name})
}

// RemoveTenant removes a closed tenant, together with the device users, bans, access lists, groups and members that have its prefix.
// Error: [ErrNotFound].
func (s *Store) RemoveTenant(ctx context.Context, name string) error {
	return s.changeTenant(ctx, changeTenant{Step: removeTenant, Name: name})
}

func (s *Store) changeTenant(ctx context.Context, c changeTenant) error {
	if err := tenantname.Check(c.Name); err != nil {
		return invalid("the name of a tenant %v", err)
	}
	return s.do(ctx, cmdChangeTenant, c)
}

func (s *state) changeTenant(c *changeTenant) (outcome, changes) {
	if c.Step == countTraffic && c.Traffic != nil {
		s.countTraffic(c.Traffic)
		return done, 0
	}
	s.tenants.version++ // even a refused command is in the log
	t, there := tree.Get(s.tenants.byName, c.Name)
	switch {
	case c.Step == createTenant && there:
		return exists, 0
	case c.Step == createTenant && full(s.tenants.byName, c.Name, c.Max):
		return tooMany, 0
	case c.Step == createTenant && len(s.tenantRows(c.Name)) > 0:
		return prefixInUse, 0
	case c.Step != createTenant && !there, c.Step == updateTenant && t.Deleting, c.Step == removeTenant && !t.Deleting:
		return notFound, 0
	case c.Step == removeTenant:
		ch := changed(Tenants)
		for _, row := range s.tenantRows(c.Name) {
			ch |= row.remove()
		}
		s.tenants.byName, s.tenants.traffic = tree.Delete(s.tenants.byName, c.Name), tree.Delete(s.tenants.traffic, c.Name)
		return done, ch
	}
	t.Name, t.Deleting, t.Created = c.Name, c.Step == closeTenant, cmp.Or(t.Created, c.Created)
	s.tenants.byName = tree.Put(s.tenants.byName, c.Name, t.With(c.Quotas))
	return done, changed(Tenants)
}

// tenantRow is a row of another table whose name has the prefix of a tenant.
type tenantRow struct {
	what, name string
	remove     func() changes
}

func (s *state) tenantRows(tenant string) (rows []tenantRow) {
	prefix := tenant + tenantname.Separator
	// The memberships go first, because the deletion of their user or group would leave a new list.
	tree.WalkPrefix(s.groups.ofUser, prefix, func(username string, all []Membership) {
		rows = append(rows, tenantRow{"the group member", username, func() changes {
			for _, m := range all {
				s.groups.dropMembership(m)
			}
			return changed(Groups)
		}})
	})
	tree.WalkPrefix(s.groups.byName, prefix, func(name string, _ *Group) {
		rows = append(rows, tenantRow{"the group", name, func() changes {
			s.deleteGroup(name)
			return changed(Groups) | changed(AccessLists)
		}})
	})
	for _, kind := range [...]string{UsernameKind, "auth_clientid"} {
		tree.WalkPrefix(s.creds, pairKey(kind, prefix), func(key string, _ credentialRow) {
			_, id := splitKey(key)
			rows = append(rows, tenantRow{"the device user", id, func() changes {
				_, ch := s.deleteCredential(kind, id)
				return ch
			}})
		})
	}
	for _, as := range [...]string{BanClientID, BanUsername} {
		tree.WalkPrefix(s.bans, pairKey(as, prefix), func(key string, b Ban) {
			rows = append(rows, tenantRow{"the ban of", b.Who, func() changes {
				_, ch := s.deleteBan(key)
				return ch
			}})
		})
	}
	tree.WalkPrefix(s.lists.byName, prefix, func(username string, _ *AccessList) {
		rows = append(rows, tenantRow{"the access list of", username, func() changes {
			s.lists.drop(username)
			return changed(AccessLists)
		}})
	})
	return rows
}

// TenantData describes one device user, ban, access list, group or member that has the prefix of the named tenant, or returns "".
func (v View) TenantData(tenant string) string {
	if rows := v.s.tenantRows(tenant); len(rows) > 0 {
		return fmt.Sprintf("%s %.80q", rows[0].what, rows[0].name)
	}
	return ""
}

func (t *tenantTable) write(w *streamWriter) {
	if t.version > 0 {
		w.record(recTenantsVersion, t.version)
	}
	tree.Walk(t.byName, 0, func(name string, def Tenant) bool {
		r := tenantRecord{Tenant: def}
		if row, exists := tree.Get(t.traffic, name); exists {
			r.Traffic = &row
		}
		return w.record(recTenant, r)
	})
}

func (t *tenantTable) read(r record, j []byte) error {
	if r == recTenantsVersion {
		return readInto(j, func(version uint64) { t.version = version })
	}
	return readInto(j, func(r tenantRecord) {
		if t.byName = tree.Put(t.byName, r.Name, r.Tenant); r.Traffic != nil {
			t.traffic = tree.Put(t.traffic, r.Name, *r.Traffic)
		}
	})
}

// localizeTenants gives the tenants of a backup a new version. Unless the restore also replaces all sessions and messages, it
// must not drop a tenant, whose data would then belong to the clients without one.
func (s *Store) localizeTenants(st *state, replacesData bool) error {
	now := s.fsm.view().tenants
	for _, t := range all(now.byName) {
		if _, kept := tree.Get(st.tenants.byName, t.Name); !kept && !replacesData {
			return invalid("the backup does not have the tenant %s; delete that tenant first, or restore a full backup", t.Name)
		}
	}
	if now.version == 0 && tree.Len(st.tenants.byName) == 0 {
		st.tenants.version = 0
		return nil
	}
	st.tenants.version = now.version + requestsAhead
	tree.Walk(now.traffic, 0, func(name string, row trafficRow) bool { // a restore does not set counters back
		if _, kept := tree.Get(st.tenants.byName, name); kept {
			st.tenants.traffic = tree.Put(st.tenants.traffic, name, row)
		}
		return true
	})
	return nil
}
