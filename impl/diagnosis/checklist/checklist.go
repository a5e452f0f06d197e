// Package checklist checks whether a cluster is ready for production. It has one table of items. Each node returns its
// findings for the items that it knows, and the node that received the request merges them.
//
// The security items try logins and topics with imaginary clients. No check changes anything.
package checklist

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

// askChecklist is the query for a node's findings. It takes the IDs of items, and omits the items that its release lacks.
const askChecklist admin.Query[[]string, map[string][]finding] = "checklist"

type finding = api.ChecklistFinding

func failed(fix, format string, args ...any) []finding {
	return []finding{{Status: api.ChecklistFailed, Message: fmt.Sprintf(format, args...), Fix: fix}}
}

func undecided(fix, format string, args ...any) []finding {
	return []finding{{Status: api.ChecklistUnknown, Message: fmt.Sprintf(format, args...), Fix: fix}}
}

func failedIf(applies bool, fix, format string, args ...any) []finding {
	if !applies {
		return nil
	}
	return failed(fix, format, args...)
}

// Monitor is what the checklist needs of the node's monitoring. *diagnosis.Monitor implements it.
type Monitor interface {
	// Troubles returns the alerts of all nodes.
	Troubles(ctx context.Context) (api.Troubles, error)
	// AlertOf returns the alert of one of this node's alarms.
	AlertOf(a engine.Alarm) api.Trouble
	// Replication returns this node's view of replication, or nil if the node is not in a cluster.
	Replication() *nodeapi.Replication
	// LargestPeerStoreLimit returns the largest store.max_bytes of the other nodes that answer.
	LargestPeerStoreLimit(ctx context.Context) int64
}

// Options are the facts about a node that the checks need. All functions and pointers are required.
type Options struct {
	Engine  *engine.Engine
	Config  func() *config.Config
	Monitor Monitor
	Status  func() gate.Status
	// IsTiebreaker says that the node never serves clients.
	IsTiebreaker bool

	Dir         string // data directory
	MemoryLimit int64  // in bytes, or 0 if it is unknown
	Descriptors uint64 // the limit on open files, or 0 if it is unknown
	// CopiesBytes returns the disk space of the copies that the node stores for other nodes.
	CopiesBytes func() int64

	// DefaultPassword reports whether an admin user still has the default password.
	DefaultPassword func() bool
	Listeners       func() []Listener
	Certificates    func() []api.ServerCertificate
	Overrides       func() []config.Override
	// Risks returns the insecure settings in effect, about which the node has also logged warnings.
	Risks func() []risk.Risk
	// TrustedNetworks returns the networks to which the access rules may allow arbitrary topics.
	TrustedNetworks func() []netip.Prefix
	// Rules returns the access rules in effect, apart from those of plugins.
	Rules func() accesslist.Chain
	// RackRisk names a rack that holds a quorum, without the delay of its alarm. It is called only with replication.
	RackRisk func() string
	// AccessDifferences compares the nodes now, and calls report for each way in which they treat a client differently.
	AccessDifferences func(ctx context.Context, c *admin.Cluster, report func(difference, advice string)) error
}

// Checker runs the checks of one node, and queries the others. It is safe for concurrent use.
type Checker struct {
	o       Options
	cluster *admin.Cluster

	knownPasswords atomic.Value // a map[raftstore.Hash]bool with the results of checkKnownAdminPasswords
}

// New returns a Checker and registers its query.
func New(o Options, c *admin.Cluster) *Checker {
	k := &Checker{o: o, cluster: c}
	askChecklist.Answer(c.Queries, k.checkNode)
	return k
}

// now returns the cluster's time.
func (k *Checker) now() time.Time { return k.o.Engine.ClusterTime(time.Now()) }

// A checklistItem is one requirement for production. It passes if it has no findings.
type checklistItem struct {
	id, group, title string
	onNode           func(*Checker, context.Context) []finding // runs on every node
	once             func(*Checker, context.Context) []finding // runs on the node that has received the request
	needsCopies      bool                                      // it is skipped if sessions are not replicated
	// revision is appended to the ID in the query once a release has made the check stricter. The item is then unknown in a mixed cluster.
	// Release 0.13.0 asks for the present revisions, so none may be removed.
	revision string
	// alarms are the item's subject, so the item "alerts" ignores them. If alarmFix is set, each of them is a finding.
	alarms   []*alarm.Definition
	alarmFix string
}

func (item checklistItem) queryID() string { return item.id + item.revision }

// listItems returns the checklist. Pipelines name its IDs and groups, so they must not change.
func listItems() []checklistItem {
	type alarms = []*alarm.Definition
	return []checklistItem{
		{id: "admin_password", group: "security", title: "The default admin password is changed", onNode: (*Checker).checkAdminPassword},
		{id: "anonymous", revision: ".3", group: "security", title: "Clients must authenticate", onNode: (*Checker).checkAnonymous},
		{id: "known_credentials", revision: ".2", group: "security", title: "No well-known credential is valid", onNode: (*Checker).checkKnownCredentials,
			once:   (*Checker).checkKnownAccounts,
			alarms: alarms{alarm.PublicSecret}, alarmFix: "Set the key to the output of openssl rand -hex 32. For the key of a plugin, run: lacewing ctl config set KEY"},
		{id: "topics", revision: ".3", group: "security", title: "Access rules deny arbitrary topics", onNode: withAnonymousSessions((*Checker).checkTopics)},
		{id: "client_ids", revision: ".3", group: "security", title: "A client cannot take another client's name",
			onNode: withAnonymousSessions((*Checker).checkClientIDs)},
		{id: "certificates", revision: ".3", group: "security", title: "Certificates are valid and verified", onNode: (*Checker).checkCertificates},
		{id: "tls", revision: ".2", group: "security", title: "Devices connect with TLS", onNode: (*Checker).checkTLS},
		{id: "cookie", revision: ".2", group: "security", title: "The cluster's cookie is hard to guess",
			alarms: alarms{alarm.CookieIsPath}, alarmFix: "Give all nodes a new cookie from: openssl rand -hex 16"},

		{id: "durability", group: "resources", title: "Messages are synced to disk before they are acknowledged", onNode: (*Checker).checkDurability},
		{id: "disk", group: "resources", title: "The data directory is on a disk with room for the store", onNode: (*Checker).checkDisk},
		{id: "memory", group: "resources", title: "Memory use is below 60% of the limit", onNode: (*Checker).checkMemory,
			alarms: alarms{alarm.MemoryLimit}, alarmFix: "Add memory, or find its largest users with: lacewing ctl top --by memory"},
		{id: "file_descriptors", group: "resources", title: "The file descriptor limit leaves room for connections", onNode: (*Checker).checkDescriptors,
			alarms: alarms{alarm.TooManyProcesses}, alarmFix: raiseDescriptors},
		{id: "clock", group: "resources", title: "The clocks are set and agree",
			alarms: alarms{alarm.ClockOffset, alarm.ClockUnset}, alarmFix: "Synchronize the clock, for example with: timedatectl set-ntp true"},

		{id: "cluster_size", group: "cluster", title: "The cluster has at least three nodes", once: (*Checker).checkClusterSize,
			alarms: alarms{alarm.ClusterTwoNodes}},
		{id: "same_access", group: "cluster", title: "All nodes have the same authentication and access rules", once: (*Checker).checkSameAccess,
			alarms: alarms{alarm.AccessRulesDiffer, alarm.AuthPluginsDiffer, alarm.AuthSettingsDiffer, alarm.CRLsDiffer}},
		{id: "replication", group: "cluster", title: "Sessions are replicated", onNode: (*Checker).checkReplication,
			alarms: alarms{alarm.UnderReplicated}, alarmFix: "Find the missing copies with: lacewing ctl cluster status"},
		{id: "racks", group: "cluster", title: "The copies of sessions are in different racks", onNode: (*Checker).checkRack,
			needsCopies: true, alarms: alarms{alarm.ReplicationRacks}},
		{id: "failover", group: "cluster", title: "The other nodes have room for the loss of any node", onNode: (*Checker).checkFailover,
			needsCopies: true, alarms: alarms{alarm.FailoverShortage}},

		{id: "serving", group: "operations", title: "Every server serves clients", onNode: (*Checker).checkServing,
			alarms: alarms{alarm.NotServing, alarm.NoServingNode}},
		{id: "log_level", group: "operations", title: "Warnings are logged", onNode: (*Checker).checkLogLevel},
		{id: "overrides", group: "operations", title: "No runtime change or upgrade overrides the configuration", onNode: (*Checker).checkOverrides},
		{id: "alerts", group: "operations", title: "There are no other alerts", once: (*Checker).checkAlerts},
	}
}

// Check finds out whether the cluster is ready for production. skip names items or groups. Errors: BadParam.
func (k *Checker) Check(ctx context.Context, skip []string) (api.Checklist, error) {
	ids, err := selectItems(skip)
	if err != nil {
		return api.Checklist{}, err
	}
	nodes := k.cluster.Nodes()
	reports, _ := admin.OnEach(ctx, nodes, askChecklist.With(ids)) // the report of a node that fails lacks every item
	out := api.Checklist{Ready: true}
	for _, item := range listItems() {
		row := api.ChecklistItem{Id: item.id, Group: item.group, Title: item.title, Status: api.ChecklistSkipped, Findings: []finding{}}
		applies := !item.needsCopies || k.copies() > 1
		if applies && slices.Contains(ids, item.queryID()) {
			row.Status = api.ChecklistPassed
			k.checkOnce(ctx, item, &row)
			for i, n := range nodes {
				found, answered := reports[i][item.queryID()]
				if !answered {
					found = noAnswer()
				}
				addFindings(&row, found, n.Name())
			}
			out.Ready = out.Ready && row.Status == api.ChecklistPassed
		}
		out.Items = append(out.Items, row)
	}
	return out, ctx.Err()
}

// selectItems returns the query IDs of the items that skip does not name.
func selectItems(skip []string) (ids []string, err error) {
	skip = conv.Map(skip, func(name string) string {
		return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "-", "_")
	})
	var known, groups []string
	for _, item := range listItems() {
		known, groups = append(known, item.id), append(groups, item.group)
		if !slices.Contains(skip, item.id) && !slices.Contains(skip, item.group) {
			ids = append(ids, item.queryID())
		}
	}
	for _, name := range skip {
		if name != "" && !slices.Contains(known, name) && !slices.Contains(groups, name) {
			return nil, admin.Fail(admin.BadParam, fmt.Sprintf("cannot skip %.40q: the items are %s, and the groups are %s",
				name, strings.Join(known, ", "), strings.Join(slices.Compact(groups), ", ")))
		}
	}
	return ids, nil
}

func noAnswer() []finding {
	return undecided("Start or upgrade the node. To see its state and release, run: lacewing ctl cluster status",
		"The node has not answered: it is down, or its release does not have this check.")
}

// checkOnce adds the findings about the whole cluster to row.
func (k *Checker) checkOnce(ctx context.Context, item checklistItem, row *api.ChecklistItem) {
	if item.once == nil {
		return
	}
	ctx, absent := admin.WithAbsent(ctx)
	addFindings(row, item.once(k, ctx))
	for _, node := range absent.Names() {
		addFindings(row, noAnswer(), node)
	}
}

// addFindings adds the findings of some nodes to row, and updates its status. Nodes with the same finding share it.
func addFindings(row *api.ChecklistItem, found []finding, nodes ...string) {
	for _, f := range found {
		i := slices.IndexFunc(row.Findings, func(o finding) bool { return o.Message == f.Message && o.Fix == f.Fix })
		if i < 0 {
			i = len(row.Findings)
			row.Findings = append(row.Findings, f)
		}
		all := append([]string{}, slices.Concat(row.Findings[i].Nodes, f.Nodes, nodes)...)
		slices.Sort(all)
		row.Findings[i].Nodes = slices.Compact(all)
		if row.Status != api.ChecklistFailed {
			row.Status = f.Status
		}
	}
}

// checkNode handles askChecklist on this node.
func (k *Checker) checkNode(ctx context.Context, ids []string) (map[string][]finding, error) {
	ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout*3/4) // a slow database must not cost the whole answer
	defer cancel()
	report := map[string][]finding{}
	raised := k.o.Engine.Alarms().List()
	risks := k.o.Risks()
	for _, item := range listItems() {
		if !slices.Contains(ids, item.queryID()) {
			continue
		}
		var found []finding
		if item.onNode != nil {
			found = item.onNode(k, ctx)
		}
		for _, r := range risks {
			if r.Kind.Item == item.id && r.Kind.Fix != "" {
				found = append(found, describeRisk(r)...)
			}
		}
		for _, a := range raised {
			if d, _ := alarm.Lookup(a.ID); item.alarmFix != "" && slices.Contains(item.alarms, d) {
				found = append(found, failed(item.alarmFix, "%s", k.o.Monitor.AlertOf(a).Message)...)
			}
		}
		report[item.queryID()] = found
	}
	return report, nil
}

func describeRisk(r risk.Risk) []finding {
	fix := r.Advice()
	if r.Kind.IsUncertain {
		return undecided(fix, "%s.", r)
	}
	return failed(fix, "%s.", r)
}
