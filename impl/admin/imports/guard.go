package imports

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The guard finds out whether an import would admit clients that the source rejects. That can happen because a node's own
// settings take precedence over imported ones: an open listener of the node can undo a restriction of the source.
//
// It compares two configurations. "source" is the import applied to the defaults, which stands for the old broker. "next"
// is the import applied to this node. The invariant is that each listener of next is covered by a single listener of
// source, which is at least as permissive in every respect. Listeners are not paired by name, because a client may use any
// of them. Files are compared by digest, because their paths differ and private keys are not sent.

// checkRequest asks a node what would happen if it applied an import. It has no files, because private keys may only be
// sent encrypted.
type checkRequest struct {
	raftstore.Setup
	applyRequest
	// Digests identifies the imported files by key. It has mqtt.acl_file only if the rules restrict anything.
	Digests map[string]string
	DryRun  bool `json:",omitempty"` // the import will not follow
}

func newCheckRequest(s raftstore.Setup, request applyRequest, in *api.ImportSetup) checkRequest {
	c := checkRequest{raftstore.Setup{Settings: s.Settings, MovesListeners: s.MovesListeners}, request, map[string]string{}, in.Check}
	for key, file := range s.Files {
		if !strings.HasSuffix(key, ".keyfile") {
			c.Digests[key] = digestOf(file)
		}
	}
	if slices.Contains(request.Keys, config.ACLFileKey) && (!in.RulesAllowAll || s.FirstRules != "") {
		c.Digests[config.ACLFileKey] = digestOf([]byte(s.FirstRules + "\n" + s.Rules))
	}
	return c
}

func digestOf(file []byte) string { return fmt.Sprintf("%x", sha256.Sum256(bytes.TrimSpace(file))) }

// digestOfFile returns the digest of the file that a key names, or "" if there is no readable file.
func digestOfFile(cfg *config.Config, key string) string {
	if !cfg.Has(key) {
		return ""
	}
	file, err := os.ReadFile(cfg.Path(key))
	if err != nil {
		return ""
	}
	return digestOf(file)
}

// listenerPolicy holds the settings that decide which clients a listener accepts, and with which rights.
type listenerPolicy struct {
	config.Listener
	cfg   *config.Config
	trust string // identifies the CAs and revocation lists; empty if no client certificate is required
}

// listenerPolicies returns the policy of each MQTT listener. digest identifies the file that a key names.
func listenerPolicies(cfg *config.Config, digest func(key string) string) (all []listenerPolicy) {
	for _, l := range cfg.Listeners() {
		a := listenerPolicy{Listener: l, cfg: cfg}
		if key := l.Key(); l.TLS != nil && l.TLS.VerifyPeer && l.TLS.FailIfNoPeerCert {
			a.trust = digest(key+".cacertfile") + " " + digest(key+".crlfile")
		}
		all = append(all, a)
	}
	return all
}

func (a listenerPolicy) mountpoint() string {
	return cmp.Or(a.Mountpoint, a.cfg.Zone(a.Zone).Mountpoint)
}

// exceeds says how a listener is more permissive than a listener of the source, or returns "" if it is not. hasRules
// says whether the source restricts topics.
func (a listenerPolicy) exceeds(source listenerPolicy, hasRules bool) string {
	switch mountpoint := source.mountpoint(); {
	case config.IsWider(a.Address, source.Address):
		return "it listens on " + a.Address + ", but the source only on " + source.Address
	case len(source.Access) > 0 && !slices.Equal(a.Access, source.Access):
		return "it does not have the source's rules for client addresses"
	case source.trust != "" && a.trust == "":
		return "it does not require a client certificate"
	case source.trust != "" && a.trust != source.trust:
		return "it checks client certificates against another CA or revocation list"
	case mountpoint != "" && a.mountpoint() != mountpoint:
		return "it does not confine clients to the mountpoint " + mountpoint
	}
	for _, k := range a.cfg.Table().Keys() {
		name := k.Name[strings.LastIndexByte(k.Name, '.')+1:]
		var key, ours, theirs string
		switch {
		case !k.IsGuard() || k.PerNode || slices.Contains(comparedByEffect, name) || (name == "enable_acl" && !hasRules):
			continue
		case k.Name == "zone.$name."+name:
			key = "zone." + a.Zone + "." + name
			ours, theirs = a.cfg.Text(key), source.cfg.Text("zone."+source.Zone+"."+name)
		case k.Name == "listener."+a.Type+".$name."+name:
			key = a.Key() + "." + name
			ours, theirs = a.Guards[name], source.Guards[name]
		}
		if _, applies := a.Guards[name]; ours != theirs && (applies || config.ZoneOf(key) != "") && k.Widens(theirs, ours) {
			return fmt.Sprintf("%s is %q, but %q in the source", key, ours, theirs)
		}
	}
	return ""
}

// comparedByEffect are the guards that have their effect only together with others, so their values say nothing by themselves.
var comparedByEffect = []string{"zone", "mountpoint", "verify", "fail_if_no_peer_cert"}

// findOpenings returns a note for each of the node's own settings that would let a client do what the source does not
// allow. It compares the configuration that the import would produce with the import applied to the defaults.
func (im *Service) findOpenings(c checkRequest, own OwnConfig) (notes api.ImportNotes, err error) {
	if len(c.Keys)+len(c.Plugins) == 0 {
		return nil, nil
	}
	defaults, err := config.Load(own.Table(), config.LoadOptions{})
	if err != nil {
		return nil, err
	}
	source, _ := defaults.With(config.Overrides{Cluster: c.Settings}) // already validated
	next, _ := own.withImported(c.Settings)
	add := func(name, why, todo string) {
		notes = append(notes, api.ImportNote{Node: im.cluster.NodeName(), Name: name, State: api.ImportOpen, Why: why, Todo: todo})
	}
	for key, why := range uncoveredListeners(c, own, source, next) {
		add(key, "the listener would be more permissive than any listener of the source: "+why,
			"remove the node's own settings for this listener and its zone, or turn the listener off")
	}
	if rules := c.Digests[config.ACLFileKey]; rules != "" && own.whyIgnored(config.ACLFileKey) != "" && digestOfFile(own.Config, config.ACLFileKey) != rules {
		add(config.ACLFileKey, "the node's own ACL file would replace the source's access rules", "remove that key from the node's configuration")
	}
	if _, inUse := im.cluster.Store.View().AccessRules(); inUse && c.Digests[config.ACLFileKey] != "" {
		add(config.ACLFileKey, "the cluster's access rules would replace the source's", "run: lacewing ctl acl rollback 0")
	}
	for _, v := range next.Values() {
		isOfListener := config.ListenerOf(v.Key) != "" || config.ZoneOf(v.Key) != "" || v.Key == "mqtt.allow_anonymous" // see exceeds
		isDecisive := v.Row.DecidesAccess(c.Plugins) && !v.Row.IsSample() && !isOfListener
		if isDecisive && v.Row.IsPermissive(v.Text) && !v.Row.IsPermissive(source.Text(v.Key)) {
			add(v.Key, "the node's own value "+v.Text+" is more permissive than the source's", "remove that key from the node's configuration")
		}
	}
	for _, name := range c.Plugins {
		if im.host.WasUnloaded(name) && im.cluster.Plugins.Protects(name) {
			add(name, "the plugin was unloaded on this node, so it would not check clients", "run: lacewing ctl plugins load "+name)
		}
	}
	return notes, nil
}

// uncoveredListeners returns, by key, the reason for each listener in next that no listener of the source covers.
func uncoveredListeners(c checkRequest, own OwnConfig, source, next *config.Config) map[string]string {
	found := map[string]string{}
	theirs := listenerPolicies(source, func(key string) string { return c.Digests[key] })
	hasLogins := slices.ContainsFunc(c.Plugins, plugins.Protects)
	hasRules := c.Digests[config.ACLFileKey] != "" || slices.ContainsFunc(c.Plugins, func(name string) bool {
		return plugins.Protects(name) && name != "auth_username" && name != "auth_clientid" // the others have rules too
	})
	for _, a := range listenerPolicies(next, func(key string) string {
		if c.Digests[key] != "" && own.whyIgnored(key) == "" {
			return c.Digests[key]
		}
		return digestOfFile(next, key)
	}) {
		acceptsNobody := !next.Zone(a.Zone).AllowAnonymous && !a.PeerCertLogin && !hasLogins
		if acceptsNobody || slices.ContainsFunc(theirs, func(s listenerPolicy) bool { return a.exceeds(s, hasRules) == "" }) {
			continue
		}
		key, why := a.Key(), "none of the source's listeners is migrated"
		if len(theirs) > 0 {
			sameName := slices.IndexFunc(theirs, func(s listenerPolicy) bool { return s.Key() == key })
			why = a.exceeds(theirs[max(sameName, 0)], hasRules)
		}
		found[key] = why
	}
	return found
}
