package node

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
)

// This file connects package enforce to the node.

// newEnforcer reads the ACL file.
func (n *Node) newEnforcer() (*enforce.Enforcer, error) {
	return enforce.New(enforce.Options{
		Node: n.name, Dir: n.data, Meta: n.meta, Gate: &n.gate, Log: n.log, Always: n.logging.Always,
		Config: n.Config, LoadedConfig: n.LoadedConfig, Zones: zones, Cite: n.takeover.citeMosquitto, MembershipTime: n.membershipTime,
		Configured: n.configured, Serving: n.serving, Closing: n.closing,
	})
}

// ReloadACL reloads the ACL file and suspends the subscriptions that it denies. A file that is missing, cannot be parsed
// or has lost all of its rules is an error and changes nothing. So is a reload while the cluster's rules are in use.
func (n *Node) ReloadACL(ctx context.Context) error {
	if err := n.access.CheckFileIsInUse(); err != nil {
		return n.reportReload("acl", err)
	}
	if n.Config().IsTranslatedFile(config.ACLFileKey) && n.conf.load != nil { // the rules depend on all files of the translation
		if err := n.ReloadConfig(ctx); err != nil || n.Config().Mosquitto() != nil {
			return err
		}
	}
	if err := n.reportReload("acl", n.access.ReloadFile()); err != nil {
		return err
	}
	return n.access.ApplyReloadedFile(ctx)
}

// Precheck implements settings.Host.
func (n controlled) Precheck(next *config.Config) (found settings.Findings) {
	if name := next.Path(config.ACLFileKey); name != n.Config().Path(config.ACLFileKey) {
		if _, err := enforce.ReadFile(name); err != nil {
			found.ACLFileError = err.Error()
		}
	}
	return found
}

// enforcer completes an [enforce.Enforcer] to an [access.Enforcer], with what other parts of the node know about logins.
type enforcer struct {
	*enforce.Enforcer
	n *Node
}

func (e enforcer) PasswordFile() access.PasswordFile { return e.n.takeover.passwordFile() }

func (e enforcer) CRLDigests() (all []string) {
	for _, c := range e.n.crls.All() {
		all = append(all, c.Lists().Digest())
	}
	return all
}

func (e enforcer) ClientCAs() map[string]string {
	all := map[string]string{}
	for _, c := range e.n.listeners.Certificates() {
		if description := c.DescribeClientCAs(); description != "" {
			all[c.Files.Origin] = description
		}
	}
	return all
}

// IsInheriting implements access.Enforcer.
func (e enforcer) IsInheriting() bool { return e.n.gate.Has(gate.Inheriting) }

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
