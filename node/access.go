package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// revisions tracks the changes of the access rules that the engine has been told about.
type revisions struct {
	mu       sync.Mutex
	checksum string        // guarded by mu
	pending  chan struct{} // signals that subscriptions have to be checked
	// hasImplied says that a plugin has set implied filters. Until the plugins have started, it is the value from the last run.
	hasImplied bool // guarded by mu
}

// impliedStamp is part of the checksum while the engine has implied filters.
const impliedStamp = "/implied-filters"

// startAccess gives a new engine the cluster's access rules and the check for revoked logins.
func (n *Node) startAccess() {
	n.engine.SetLoginCheck(n.checkLogin)
	n.engine.SetWillCheck(n.checkWill)
	n.engine.SetDemotionCheck(n.isDemoted)
	n.engine.OnImpliedFilters(n.reviseAccess)
	n.acl.revocations = newRevocations(n.engine, n.meta)
	n.acl.revisions.pending = make(chan struct{}, 1)
	n.acl.view, n.acl.lists = n.meta.View, accesslist.NewFollower(n.engine, n.meta.View)
	n.acl.now, n.acl.groups = n.membershipTime, accesslist.NewGroupFollower(n.engine, n.meta, n.membershipTime)
	n.applyLevel()
	n.acl.configure(n.Config())
	latest, _ := n.meta.View().AccessRules()
	n.acl.loadCluster(latest)
	n.acl.loaded, n.acl.reloaded = make(chan struct{}, 1), make(chan struct{}, 1)
	n.checkACLFile()
	n.reportInvalidRules()

	stamp, err := os.ReadFile(n.data.File(datadir.AccessStampFile))
	stamped, at, _ := strings.Cut(strings.TrimSpace(string(stamp)), " ")
	n.acl.revisions.hasImplied = strings.Contains(stamped, impliedStamp)
	checksum, changed := n.accessChecksum(), latest.Time
	if err == nil {
		if changed, err = strconv.ParseInt(at, 10, 64); err != nil || stamped != checksum {
			changed = time.Now().UnixNano()
		}
	}
	if stamped != checksum || err != nil {
		n.writeAccessStamp(checksum, changed)
	}
	changed = max(changed, n.meta.View().AccessListsChanged())                             // the node may have stopped before it had applied a list
	if end, exists := n.meta.View().LastMembershipEnd(n.membershipTime().Unix()); exists { // or before a membership expired
		changed = max(changed, time.Unix(end, 0).UnixNano())
	}
	n.acl.revisions.checksum = checksum
	if changed != 0 && n.acl.inEffect().invalid == nil {
		n.engine.ReviseAccess(&n.acl, time.Unix(0, changed))
		n.acl.revisions.pending <- struct{}{}
	}
}

// applyLevel keeps the engine from storing what an older member could not read.
func (n *Node) applyLevel() {
	n.engine.StoreGroupGrants(n.meta.HasLevel(featurelevel.GroupGrants))
	n.engine.StoreOrigins(n.meta.HasLevel(featurelevel.Origins))
}

// membershipTime returns the time by which memberships expire: the node's own time, or the cluster's if that is later. It needs no other node.
func (n *Node) membershipTime() time.Time {
	own := time.Now()
	if n.clockOffset != nil {
		own = own.Add(n.clockOffset())
	}
	if shared := n.now(); shared.Unix() > own.Unix() && !steady.IsUnset(own) {
		return shared
	}
	return own
}

// accessChecksum covers everything in the node's own configuration that decides whether a subscription is allowed.
func (n *Node) accessChecksum() string {
	cfg := n.Config()
	text, all := n.acl.inEffect().digest+"/"+cfg.String("mqtt.acl_nomatch"), zones(cfg)
	for _, name := range sortedKeys(all) {
		switch isStated := cfg.IsSet("zone." + name + ".enable_acl"); {
		case name == "internal" && !isStated: // its default has changed, which must not count as a change of the rules on every upgraded node
			text += "/internal"
		case name == "internal" && !all[name].EnableACL:
			text += "/internal-off"
		case !all[name].EnableACL:
			text += "/" + name
		}
		if all[name].ACLWideFilters {
			text += "/wide-filters-" + name
		}
	}
	if cfg.Bool(config.TrustUsernamesKey) {
		text += "/any-username"
	}
	if !cfg.Bool(access.ListsKey) {
		text += "/no-lists"
	}
	if style := accesslist.StyleOf(cfg); style.NoDollar {
		text += fmt.Sprintf("/emqx5-%t", style.NextCanDeny)
	}
	if former := n.meta.View().Demotions(); former > 0 { // the sessions of former superusers have not been checked
		text += fmt.Sprint("/demotions-", former)
	}
	if n.acl.revisions.hasImplied {
		text += impliedStamp
	}
	return text + upgrade.ClosedStamp
}

func (n *Node) writeAccessStamp(checksum string, changed int64) {
	if err := atomicfile.WriteFile(n.data.File(datadir.AccessStampFile), fmt.Appendf(nil, "%s %d\n", checksum, changed), 0o600); err != nil {
		n.log.Warn("cannot record the time of the last change of the access rules", "err", err)
	}
}

// reviseAccess applies the rules in effect to the clients that already have access, if the rules have changed. The
// subscriptions are checked in the background.
func (n *Node) reviseAccess() {
	r := &n.acl.revisions
	r.mu.Lock()
	defer r.mu.Unlock()
	n.acl.configure(n.Config())
	n.checkACLFile()
	signal(n.acl.loaded)
	if isClosed(n.configured) && !isClosed(n.closing) { // a plugin that stops and starts with the node changes nothing
		r.hasImplied = n.engine.HasImpliedFilters()
	}
	checksum, now := n.accessChecksum(), time.Now()
	if checksum == r.checksum {
		return
	}
	r.checksum = checksum
	if n.acl.inEffect().invalid != nil { // denying everything is a precaution, and no reason to suspend subscriptions
		n.engine.ReviseAccess(nil, now)
		return
	}
	n.engine.ReviseAccess(&n.acl, now)
	signal(r.pending)
	n.writeAccessStamp(checksum, now.UnixNano())
}

// recheckSubscriptions suspends the subscriptions that the rules in effect deny. It waits until the node serves, because
// until then the plugins that could allow a subscription may not be running.
func (n *Node) recheckSubscriptions(ctx context.Context) error {
	select {
	case <-n.serving:
	case <-ctx.Done():
		return ctx.Err()
	}
	return n.engine.RecheckSubscriptions(ctx)
}

// applyLists applies the changes of the users' lists and of the superuser flags to the clients that already have access.
func (n *Node) applyLists() {
	n.acl.lists.Apply()
	n.reviseAccess()
}

// reviseUsers suspends the subscriptions that the changed lists or groups deny. The plugins that could allow them must be running.
func (n *Node) reviseUsers(ctx context.Context, among []string, changed func(username string) bool) {
	if n.acl.inEffect().invalid != nil { // the engine may not know that yet, and must suspend nothing for a precaution
		n.reviseAccess()
	}
	_ = n.engine.ReviseUsers(ctx, &n.acl, among, changed) // it fails only when the node stops
}

// followGroups applies the changes of groups, until ctx is done. It begins before the links open, because an offline session must not
// queue what the other nodes then send, or miss it, by groups that are out of date.
func (n *Node) followGroups(ctx context.Context) {
	n.acl.groups.Run(ctx, func(among []string, changed func(string) bool) { n.reviseUsers(ctx, among, changed) })
}

// applyClusterRules switches to the latest version of the cluster's access rules.
func (n *Node) applyClusterRules() {
	a := &n.acl
	a.clusterMu.Lock()
	defer a.clusterMu.Unlock()
	latest, inUse := n.meta.View().AccessRules()
	if current := a.cluster.Load(); current == nil && !inUse ||
		current != nil && current.version == latest.Number && bytes.Equal(current.text, latest.Text) {
		return
	}
	if name := n.Config().Path(config.ACLFileKey); !inUse && a.changed(name) != "" {
		if err := a.reload(name); err != nil {
			n.log.Error("cannot reload the ACL file: using the version that was loaded earlier", "err", err)
		}
	}
	a.loadCluster(latest)
	n.reviseAccess()
	n.reportInvalidRules()
	n.logACL()
}

// loadCluster switches to a version of the cluster's rules, or to the ACL file if the version has no text. If this
// release cannot parse the rules, everything is denied.
func (a *accessRules) loadCluster(v raftstore.AccessVersion) {
	if len(v.Text) == 0 {
		a.cluster.Store(nil)
		return
	}
	set := &ruleSet{version: v.Number, text: v.Text}
	name := fmt.Sprintf("cluster rules (version %d)", v.Number)
	if set.Rules, set.invalid = acl.Parse(name, bytes.NewReader(v.Text)); set.invalid != nil {
		set.Rules = denyAll("unreadable " + name)
	}
	set.digest = set.Digest()
	a.cluster.Store(set)
}

func (n *Node) reportInvalidRules() {
	summary := ""
	if set := n.acl.cluster.Load(); set != nil && set.invalid != nil {
		summary = set.invalid.Error() + "; upgrade this node or roll the rules back"
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.AccessRulesInvalid.New(summary))
}

// followAccess starts the goroutines that apply changed rules and revocations, from whichever node they come. Each has
// one job, so that a slow one, such as a check that waits for a database, delays no other.
func (n *Node) followAccess(ctx context.Context) {
	follow := func(table raftstore.Table, apply func()) {
		for {
			changed := n.meta.Watch(table)
			apply()
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
	n.background.Go(func() { follow(raftstore.AccessRules, n.applyClusterRules) })
	n.background.Go(func() { follow(raftstore.AccessLists, n.applyLists) })
	n.background.Go(func() { follow(raftstore.Members, n.applyLevel) })
	revise := func(among []string, changed func(string) bool) { n.reviseUsers(ctx, among, changed) }
	n.background.Go(func() { n.acl.lists.Run(ctx, revise) })
	n.background.Go(func() { follow(raftstore.Bans, n.acl.revocations.applyBans) })
	n.background.Go(func() { follow(raftstore.Revocations, n.acl.revocations.requestScan) })
	n.background.Go(func() { n.acl.revocations.scanLoop(ctx) })
	n.background.Go(func() {
		for {
			select {
			case <-n.acl.revisions.pending:
				_ = n.recheckSubscriptions(ctx) // it fails only when the node stops
			case <-ctx.Done():
				return
			}
		}
	})
	n.background.Go(func() { n.followACLFile(ctx) })
	n.background.Go(func() { n.followMosquittoFiles(ctx) })
	n.background.Go(func() { n.followCRLs(ctx) })
	n.background.Go(func() { n.followCertificates(ctx) })
}

// accessMetrics returns the metrics of the access rules and of revocation.
func (n *Node) accessMetrics() []impl.Metric {
	revoked := n.engine.Revocations()
	var firstDue int64
	for _, c := range n.crls.All() {
		if due := c.Lists().NextUpdate(); !due.IsZero() && (firstDue == 0 || due.Unix() < firstDue) {
			firstDue = due.Unix()
		}
	}
	return []impl.Metric{
		{Name: "lacewing_crl_next_update_timestamp_seconds", Help: "When the first of the node's certificate revocation lists expires, as a Unix time, or 0 if there is none.", Value: float64(firstDue)},
		{Name: "lacewing_access_rules_version", Help: "Version of the cluster's access rules that this node uses, or 0 if it uses its ACL file.", Value: float64(n.acl.inEffect().version)},
		{Name: "lacewing_subscriptions_revoked_total", Help: "Subscriptions that were suspended because the access rules deny them.", Counter: true, Value: float64(revoked.Subscriptions)},
		{Name: "lacewing_access_check_delay_seconds", Help: "How long the oldest check of subscriptions has been waiting for a backend. Withdrawn rights end that much later.", Value: n.engine.AccessCheckDelay().Seconds()},
		{Name: "lacewing_clients_revoked_total", Help: "Clients that were disconnected because of a deleted user, a changed password or superuser flag, a revoked certificate or a ban.", Counter: true, Value: float64(revoked.Clients)},
	}
}
