package tenants

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// minPlainSize is the smallest max_storage that needs no unit. With a forgotten unit, the tenant could store nothing.
const minPlainSize = 1 << 20

// sizeUnit matches the units that config.ParseRate accepts for rates of bytes. After the comma, m stands for minutes.
var sizeUnit = regexp.MustCompile(`(?i)^[^,]*[a-z]|[bkgt]$`)

// Parse checks the name and the quotas of a tenant, and converts the quotas for the store.
func Parse(name string, spec api.TenantSpec) (raftstore.TenantQuotas, error) {
	q := raftstore.TenantQuotas{MaxConnections: spec.MaxConnections, MaxSessions: spec.MaxSessions, MaxSubscriptions: spec.MaxSubscriptions}
	if err := tenantname.Check(name); err != nil {
		return q, fmt.Errorf("the tenant name %.40q %w", name, err)
	}
	if min(conv.Deref(q.MaxConnections), conv.Deref(q.MaxSessions), conv.Deref(q.MaxSubscriptions)) < 0 {
		return q, fmt.Errorf("tenant %s: a quota must not be negative", name)
	}
	var err error
	if spec.PublishLimit != nil {
		r := raftstore.TenantRate{Text: strings.TrimSpace(*spec.PublishLimit)}
		if r.PerSecond, r.Burst, err = config.ParseRate(r.Text); err != nil {
			return q, fmt.Errorf("tenant %s: publish_limit %w", name, err)
		}
		if sizeUnit.MatchString(r.Text) || r.PerSecond == 0 && r.Burst != 0 {
			return q, fmt.Errorf("tenant %s: publish_limit %q is not a number of messages per second, such as 500, or 500,1000 with a burst", name, r.Text)
		}
		q.PublishLimit = &r
	}
	if spec.MaxStorage != nil {
		size := raftstore.TenantSize{Text: strings.TrimSpace(*spec.MaxStorage)}
		if n, err := strconv.Atoi(size.Text); err == nil && n > 0 && n < minPlainSize {
			return q, fmt.Errorf("tenant %s: max_storage %q has no unit; write a size such as %dB, %[3]dMB or %[3]dGB", name, size.Text, n)
		}
		if size.Bytes, err = config.ParseBytes(size.Text); err != nil {
			return q, fmt.Errorf("tenant %s: max_storage %q is not a whole number with a unit, such as 1500MB or 2GB", name, size.Text)
		}
		q.MaxStorage = &size
	}
	if spec.Zone != nil {
		q.Zone = new(strings.TrimSpace(*spec.Zone))
	}
	if scope := spec.Scope; scope != nil {
		if *scope != api.QuotasPerNode && *scope != api.QuotasPerCluster {
			return q, fmt.Errorf("tenant %s: scope %.40q is neither node nor cluster", name, *scope)
		}
		q.ClusterScope = new(*scope == api.QuotasPerCluster)
	}
	switch choice := spec.WhenFull; {
	case choice == nil:
	case *choice == api.WhenFullAsZone:
		q.WhenFull = new("")
	case whenFull[*choice] != 0:
		q.WhenFull = new(string(*choice))
	default:
		return q, fmt.Errorf("tenant %s: when_full %.40q is not drop_oldest, refuse or zone", name, *choice)
	}
	return q, nil
}

// SaveTenant creates or changes a tenant, and waits until the reachable nodes have applied that. name is the name in the path, or ""
// to create a tenant that must not exist.
func (s *Service) SaveTenant(ctx context.Context, name string, spec api.TenantSpec) (api.Tenant, error) {
	mustBeNew := name == ""
	if !mustBeNew && conv.Or(spec.Name, name) != name {
		return api.Tenant{}, invalid("the name in the body differs from the name in the path; names cannot be changed")
	}
	name = conv.Or(spec.Name, name)
	audit.Target(ctx, "tenant "+name)
	q, err := Parse(name, spec)
	if err != nil {
		return api.Tenant{}, invalid("%v", err)
	}
	if zone := conv.Deref(q.Zone); zone != "" {
		if _, exists := s.cluster.Engine.Zone(zone); !exists {
			return api.Tenant{}, invalid("the zone %.40q does not exist; set one of its keys on every node first", zone)
		}
	}
	if err := s.catchUp(ctx); err != nil {
		return api.Tenant{}, err
	}
	switch old, exists := s.cluster.Store.View().Tenant(name); {
	case old.Deleting:
		err = admin.Refuse(admin.InUse, "tenant %s is being deleted", name)
	case exists && mustBeNew:
		err = raftstore.ErrExists
	case exists:
		audit.Change(ctx, old, old.With(q))
		err = s.cluster.Store.UpdateTenant(conditional(ctx, name), name, q)
	default:
		audit.Change(ctx, nil, raftstore.Tenant{Name: name}.With(q))
		err = s.create(ctx, name, q)
	}
	if err != nil {
		return api.Tenant{}, s.translate(name, err)
	}
	if _, err := askRefresh.TellAll(ctx, s.cluster, struct{}{}); err != nil {
		return api.Tenant{}, err
	}
	return s.Tenant(ctx, name)
}

// conditional returns the context for a write that checks the request's precondition.
func conditional(ctx context.Context, name string) context.Context {
	return admin.Conditional(ctx, "tenant "+name, func(v raftstore.View) string {
		if t, exists := v.Tenant(name); exists {
			return admin.ETag(v, t)
		}
		return ""
	})
}

// create adds a tenant unless any node has data with its prefixes, which would change its meaning.
func (s *Service) create(ctx context.Context, name string, q raftstore.TenantQuotas) error {
	nodes, err := askData.Ask(ctx, s.cluster, "", name)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if node.Value != "" {
			return prefixInUse(name, node.Value)
		}
	}
	if !s.isComplete(len(nodes)) {
		return admin.Fail(admin.NodeDown, "a tenant can be added only while every node is up, because no node may have data with its prefix; "+
			"see lacewing ctl cluster status")
	}
	created := s.cluster.Engine.ClusterTime(time.Now()).UnixMilli()
	return s.cluster.Store.CreateTenant(conditional(ctx, name), name, created, q)
}

func prefixInUse(name, data string) error {
	return admin.Refuse(admin.InUse, "tenant %s cannot be added, because %s has its prefix; delete that, or choose another name", name, data)
}

// isComplete reports whether that many nodes have all sessions: every member has responded, and each home runs on one of them. A node
// also answers for the homes that it has adopted.
func (s *Service) isComplete(responded int) bool {
	view := s.cluster.Store.View()
	for _, h := range view.Homes() {
		if _, up := view.HomeLiveness().Up[h.ID]; !h.Retired && (h.Host == "" || h.Adopted && !up) {
			return false
		}
	}
	return responded == len(s.cluster.Nodes())
}

// localData handles askData. It describes something on this node that has a prefix of the tenant, or returns "".
func (s *Service) localData(_ context.Context, name string) (string, error) {
	e := s.cluster.Engine
	if data := e.TenantData(name); data != "" {
		return data, nil
	}
	for c := range e.Labels("") {
		if tenantname.Prefix(c.Username) == name {
			return fmt.Sprintf("the username of the session %.80q", c.ClientID), nil
		}
	}
	return "", nil
}

// translate gives an error of the store about the named tenant its kind.
func (s *Service) translate(name string, err error) error {
	switch {
	case errors.Is(err, raftstore.ErrExists):
		return admin.Refuse(admin.AlreadyExists, "tenant %s already exists", name)
	case errors.Is(err, raftstore.ErrNotFound):
		return notFound(name)
	case errors.Is(err, raftstore.ErrPrefixInUse):
		return prefixInUse(name, s.cluster.Store.View().TenantData(name))
	case errors.Is(err, raftstore.ErrLimit):
		return admin.Refuse(admin.LimitReached, "a cluster may have at most %d tenants", raftstore.MaxTenants)
	}
	return admin.FeatureError(err)
}
