package imports

import (
	"bytes"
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

// describeExcess says how the listener l is more permissive than one of the source, or returns "" if none of the weakenings
// matters. hasRules says whether the source restricts topics.
func describeExcess(l config.Listener, found []config.Weakening, hasRules bool) string {
	for _, w := range found {
		switch {
		case w.Key == "address":
			return "it listens on " + w.Value + ", but the source only on " + w.Required
		case w.Key == "mountpoint":
			return "it does not confine clients to the mountpoint " + w.Required
		case w.Key == "access":
			return "it does not have the source's rules for client addresses"
		case w.Key == "cacertfile" && w.HasEnded:
			return "it does not require a client certificate"
		case w.Key == "cacertfile":
			return "it checks client certificates against another CA or revocation list"
		case w.Key != "enable_acl" || hasRules:
			key := strings.NewReplacer("listener.wss.$name", l.Key(), "$name", l.Zone).Replace(w.Row.Name)
			return fmt.Sprintf("%s is %q, but %q in the source", key, w.Value, w.Required)
		}
	}
	return ""
}

// findOpenings returns a note for each of the node's own settings that would let a client do what the source does not
// allow. It compares the configuration that the import would produce with the import applied to the defaults.
func (im *Service) findOpenings(c checkRequest, own OwnConfig) (notes api.ImportNotes, err error) {
	if len(c.Keys)+len(c.Plugins) == 0 {
		return nil, nil
	}
	// A key that the source does not set has the open default of EMQ.
	defaults, err := config.Load(own.Table(), config.LoadOptions{Set: []string{config.EMQX5Key + "=on"}})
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
	for _, w := range next.Policy(nil).Weaker(source.Policy(nil)) {
		isOfListener := config.ListenerOf(w.Key) != "" || config.ZoneOf(w.Key) != "" || w.Key == "mqtt.allow_anonymous" // see uncoveredListeners
		isDecisive := w.Row.DecidesAccess(c.Plugins) && !w.Row.IsSample() && !isOfListener
		if isDecisive && (w.Row.Order != nil && w.Row.Plugin == "" || w.Row.IsPermissive(w.Value) && !w.Row.IsPermissive(w.Required)) {
			add(w.Key, "the node's own value "+w.Value+" is more permissive than the source's", "remove that key from the node's configuration")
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
	found, theirs := map[string]string{}, source.Listeners()
	hasLogins := slices.ContainsFunc(c.Plugins, plugins.Protects)
	hasRules := c.Digests[config.ACLFileKey] != "" || slices.ContainsFunc(c.Plugins, func(name string) bool {
		return plugins.Protects(name) && name != "auth_username" && name != "auth_clientid" // the others have rules too
	})
	digest := func(key string) string {
		if c.Digests[key] != "" && own.whyIgnored(key) == "" {
			return c.Digests[key]
		}
		return digestOfFile(next, key)
	}
	for _, l := range next.Listeners() {
		ours, why := next.ListenerPolicy(l, digest), "none of the source's listeners is migrated"
		isCovered := next.Zone(l.Zone).Anonymous == config.NoAnonymous && !l.PeerCertLogin && !hasLogins // it accepts nobody
		for i, s := range theirs {
			excess := describeExcess(l, ours.Weaker(source.ListenerPolicy(s, func(key string) string { return c.Digests[key] })), hasRules)
			isCovered = isCovered || excess == ""
			if i == 0 || s.Key() == l.Key() {
				why = excess
			}
		}
		if !isCovered {
			found[l.Key()] = why
		}
	}
	return found
}
