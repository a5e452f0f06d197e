package raftstore

import (
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Table names a table for [Store.Watch].
type Table uint8

// The tables.
const (
	Users Table = iota
	Applications
	Bans
	Config
	Rules // rules and sinks
	Streams
	Tenants
	PluginStates
	PluginConfigs
	Credentials
	AccessRules   // see [Store.PutAccessRules]
	AccessLists   // see [Store.EditAccessLists]; it also changes with [View.Demotions]
	Revocations   // not a table: changes when a credential is deleted, or its logins are revoked
	Members       // the member table; see [Store.Members]
	LivenessTable // see [Store.PutLiveness]
	sealKeys
	Homes      // see [Store.PutHome]
	Replaced   // not a table: changes when a snapshot or a backup replaces all tables
	Verified   // not a table: changes with the result of [Store.LastDamage]
	Leadership // not a table: changes when this node's role or the leader changes, and when raft restarts
	Groups     // with their memberships; see [Store.ChangeGroups]
	tableCount
)

// Hash is a stored password hash. It prints as asterisks.
type Hash string

// Format prints asterisks for every verb.
func (Hash) Format(f fmt.State, _ rune) { io.WriteString(f, "******") } // fmt has nowhere to report an error to

// User is an admin user of the management API.
type User struct {
	Name    string `json:"name"` // case-sensitive, any UTF-8
	Hash    Hash   `json:"hash"`
	Tags    string `json:"tags"`
	Created int64  `json:"created"` // Unix seconds

	Role string `json:"role,omitempty"` // empty for an admin
}

// Check reports whether password is the user's. It takes about 50 ms of CPU time, so callers should limit concurrent
// checks and cache successes.
func (u User) Check(password string) bool { return CheckPassword(u.Hash, password) }

// Application is an API key, which EMQ calls an application: an ID and a secret for the v3 API.
type Application struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Desc    string `json:"desc"`
	Status  bool   `json:"status"`  // false if the key is disabled
	Expired int64  `json:"expired"` // expiry time in Unix seconds; 0 means never
	Created int64  `json:"created"` // Unix seconds
	Sealed  []byte `json:"sealed"`  // the secret, encrypted with the sealing key

	Role string `json:"role,omitempty"` // empty for an admin
	Hash Hash   `json:"hash,omitempty"` // replaces the secret of an imported key; see [Store.ImportApplication]

	// A scoped key has Roles, and may have Topics. The store then sets Role to a value that is no role, so that code which ignores
	// these fields denies access.
	Roles  []string `json:"roles,omitempty"`
	Topics []string `json:"topics,omitempty"`
}

// Good reports whether the API key is enabled and has not expired.
func (a Application) Good(now time.Time) bool {
	return a.Status && (a.Expired == 0 || a.Expired >= now.Unix())
}

// The types of bans, which determine what Who is compared with.
const (
	BanClientID  = "client_id"
	BanUsername  = "username"
	BanIPAddress = "ip_address"
)

// Ban prevents matching clients from connecting.
type Ban struct {
	As     string `json:"as"`  // BanClientID, BanUsername or BanIPAddress
	Who    string `json:"who"` // an IP address or a CIDR range is stored in canonical form
	Reason string `json:"reason"`
	By     string `json:"by"`
	Desc   string `json:"desc"`
	Until  int64  `json:"until"` // expiry time in Unix seconds; 0 means never
	// Disconnect applies the ban to connected clients too.
	Disconnect bool `json:"disconnect,omitempty"`
	// At is when the ban began, in Unix seconds, or 0 if that is unknown.
	At int64 `json:"at,omitempty"`
	// Stored is when the ban was proposed, in Unix nanoseconds, or 0. A client that connected later was admitted by a node that lacked the
	// ban.
	Stored int64 `json:"stored,omitempty"`
	// DropsWill keeps the wills of the matching clients from being published.
	DropsWill bool `json:"drops_will,omitempty"`
}

// Ended reports whether the ban has expired.
func (b Ban) Ended(now time.Time) bool { return b.Until != 0 && b.Until <= now.Unix() }

// MayDisconnect reports whether the ban can apply to a client that is connected.
func (b Ban) MayDisconnect() bool { return b.Disconnect || b.Stored != 0 }

// Pair is one key and value of a plugin's configuration.
type Pair struct {
	Key   string `json:"k"`
	Value string `json:"v"`
}

// state is all metadata at one log index. It is immutable: a command produces a new state that shares the unchanged
// parts.
type state struct {
	users         tree.Map[User]
	apps          tree.Map[Application]
	roles         bool // a command for roles has changed the users or API keys
	provisioning  bool // the role provisioner or cmdDeleteDeviceUsers has been used
	audit         auditTable
	bans          tree.Map[Ban]      // by as, 0, who
	banEnds       tree.Map[struct{}] // by expiry time and key, for the bans that expire
	banSpellings  tree.Map[string]   // by as, folded name and name: the key in bans
	banLengths    tree.Map[int]      // by Ban.lengthKey: the number of banned ranges
	config        tree.Map[string]   // by node ("" is the cluster), 0, key
	rules         ruleTables
	states        tree.Map[bool]          // by node, 0, plugin
	plugins       tree.Map[[]Pair]        // by node, 0, plugin
	creds         tree.Map[credentialRow] // by kind, 0, ID
	retired       retiredTable
	configured    tree.Map[struct{}] // by kind, 0, name
	access        accessTable
	lists         listTable
	groups        groupTable
	streams       streamTable
	tenants       tenantTable
	credSpellings tree.Map[string] // by kind, prepared name and name, where the two differ: the name
	members       tree.Map[Member] // by node ID
	key           clusterKey
	marks         Liveness
	homes         homeTable
	recent        tree.Map[request] // by request ID: the outcome, for retries
	recentAge     tree.Map[string]  // by age: request id
	clock         uint64            // counts requests; the age of the next one
}

// request is the remembered outcome of a command that may be retried.
type request struct {
	Age     uint64  `json:"age"`
	Outcome outcome `json:"outcome"`
}

func pairKey(a, b string) string { return a + "\x00" + b }

func splitKey(k string) (a, b string) {
	a, b, _ = strings.Cut(k, "\x00")
	return a, b
}

// endKey orders bans by expiry time. The fixed number of digits makes the byte order numeric.
func endKey(until int64, key string) string {
	return fmt.Sprintf("%020d", max(until, 0)) + key
}

func ageKey(age uint64) string {
	s := strconv.FormatUint(age, 10)
	return strings.Repeat("0", 20-len(s)) + s
}

// View is a consistent, immutable snapshot of all metadata. Taking one is free.
type View struct {
	s    *state
	seal *sealer
}

// User returns an admin user.
func (v View) User(name string) (User, bool) { return tree.Get(v.s.users, name) }

// Users returns a page of the admin users ordered by name, and their total. A negative limit means no limit.
func (v View) Users(offset, limit int) ([]User, int) { return page(v.s.users, offset, limit) }

// Application returns an application.
func (v View) Application(id string) (Application, bool) { return tree.Get(v.s.apps, id) }

// Applications returns a page of the API keys ordered by ID, and their total. A negative limit means no limit.
func (v View) Applications(offset, limit int) ([]Application, int) {
	return page(v.s.apps, offset, limit)
}

// Secret returns the secret of an application.
func (v View) Secret(a Application) (string, error) {
	b, err := v.seal.open(a.Sealed, a.ID)
	if err != nil {
		return "", fmt.Errorf("read the secret of API key %q: %w", a.ID, err)
	}
	return string(b), nil
}

// CheckApplication reports whether an application may log in with secret.
func (v View) CheckApplication(id, secret string, now time.Time) bool {
	a, ok := v.Application(id)
	if !ok || !a.Good(now) {
		return false
	}
	if a.Hash != "" {
		return CheckPassword(a.Hash, secret)
	}
	is, err := v.Secret(a)
	return err == nil && equalSecrets(is, secret)
}

// Ban returns the ban for (as, who), even if it has expired and has not been swept yet.
func (v View) Ban(as, who string) (Ban, bool) {
	return tree.Get(v.s.bans, pairKey(as, canonicalWho(as, who)))
}

// Bans returns a page of the active bans ordered by type and subject, and their total. A negative limit means no limit.
// While expired bans await the sweep, the cost also grows with the offset.
func (v View) Bans(now time.Time, offset, limit int) ([]Ban, int) {
	ended := tree.Rank(v.s.banEnds, endKey(now.Unix()+1, ""))
	total := tree.Len(v.s.bans) - ended
	if ended == 0 {
		return page(v.s.bans, offset, limit)
	}
	rows := []Ban{}
	tree.Walk(v.s.bans, 0, func(_ string, b Ban) bool {
		switch {
		case limit >= 0 && len(rows) >= limit:
			return false
		case b.Ended(now):
		case offset > 0:
			offset--
		default:
			rows = append(rows, b)
		}
		return true
	})
	return rows, total
}

// BansAfter returns up to limit active bans that follow the one for (as, who) in the order of [View.Bans].
func (v View) BansAfter(now time.Time, as, who string, limit int) (rows []Ban) {
	tree.Walk(v.s.bans, tree.Rank(v.s.bans, pairKey(as, who+"\x00")), func(_ string, b Ban) bool {
		if !b.Ended(now) {
			rows = append(rows, b)
		}
		return len(rows) < limit
	})
	return rows
}

// Banned returns an active ban that matches a client's ID, username or address. Empty names and the zero address are
// not looked up.
func (v View) Banned(clientID, username string, addr netip.Addr, now time.Time) (ban Ban, found bool) {
	return v.findBan(Subject{ClientID: clientID, Username: username, Addr: addr}, now, anyBan)
}

// NextBanEnd returns the earliest expiry time of any ban.
func (v View) NextBanEnd() (time.Time, bool) {
	var end time.Time
	tree.Walk(v.s.banEnds, 0, func(k string, _ struct{}) bool {
		n, err := strconv.ParseInt(k[:20], 10, 64)
		if err != nil {
			panic("raftstore: invalid key in the ban expiry index: " + strconv.Quote(k))
		}
		end = time.Unix(n, 0)
		return false
	})
	return end, !end.IsZero()
}

// Config returns the configuration values of one node, or the cluster-wide ones if scope is [Cluster].
func (v View) Config(scope string) map[string]string { return scoped(v.s.config, scope) }

// PluginStates returns, for each plugin whose state has been set on a node, whether it is to be loaded.
func (v View) PluginStates(node string) map[string]bool { return scoped(v.s.states, node) }

// PluginConfig returns the stored configuration of a plugin on a node in its original order, and whether there is one.
func (v View) PluginConfig(node, plugin string) ([]Pair, bool) {
	pairs, ok := tree.Get(v.s.plugins, pairKey(node, plugin))
	return append([]Pair(nil), pairs...), ok
}

// PluginConfigs returns the configurations that were set for the plugins of a
// node.
func (v View) PluginConfigs(node string) map[string][]Pair { return scoped(v.s.plugins, node) }

// Credential returns the credential of an identifier.
func (v View) Credential(kind, id string) (Credential, bool) {
	return v.s.credential(kind, id)
}

// Credentials returns a page of the credentials of one kind ordered by ID, and their total. A negative limit means no
// limit.
func (v View) Credentials(kind string, offset, limit int) ([]Credential, int) {
	first, end := tree.Rank(v.s.creds, pairKey(kind, "")), tree.Rank(v.s.creds, kind+"\x01")
	rows, total := []Credential{}, end-first
	offset = max(offset, 0)
	left := total - offset
	if limit >= 0 {
		left = min(left, limit)
	}
	if left <= 0 {
		return rows, total
	}
	v.s.walkCredentials(first+offset, func(c Credential) bool {
		rows = append(rows, c)
		return len(rows) < left
	})
	return rows, total
}

func page[V any](t tree.Map[V], offset, limit int) ([]V, int) {
	rows := []V{}
	if limit != 0 {
		tree.Walk(t, max(offset, 0), func(_ string, v V) bool {
			rows = append(rows, v)
			return len(rows) != limit
		})
	}
	return rows, tree.Len(t)
}

func scoped[V any](t tree.Map[V], scope string) map[string]V {
	out := map[string]V{}
	tree.WalkPrefix(t, pairKey(scope, ""), func(k string, v V) {
		_, name := splitKey(k)
		out[name] = v
	})
	return out
}

// canonicalWho returns who in its stored form. An invalid address is returned unchanged, and matches no ban.
func canonicalWho(as, who string) string {
	if as == BanIPAddress {
		return ipaddr.Canonical(who)
	}
	return who
}
