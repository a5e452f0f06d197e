package node

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has what a node does only if it runs a mosquitto.conf.

// findFileUser returns a user of the password file. Those users exist only in the loaded configuration.
func (n *Node) findFileUser(name string) (raftstore.Credential, bool) {
	c, exists := n.fileUsers()[name]
	return c, exists
}

// citeMosquitto returns the citation for the rules in a file. A reload can move the operator's lines and leave that file as it is.
func (n *Node) citeMosquitto(file string) acl.Citation {
	if n.LoadedConfig().Mosquitto() == nil {
		return nil
	}
	return func(line, topic int, isPublish bool) string {
		cfg := n.LoadedConfig()
		if !cfg.IsTranslatedFile(config.ACLFileKey) || cfg.Path(config.ACLFileKey) != file {
			return ""
		}
		return cfg.Mosquitto().CiteRule(line, topic, isPublish)
	}
}

// fileUsers returns the users of the password file. The caller must not change the map.
func (n *Node) fileUsers() map[string]raftstore.Credential {
	n.conf.fileUsersMu.RLock()
	defer n.conf.fileUsersMu.RUnlock()
	return n.startupData().FileUsers
}

// applyPasswordFile disconnects the clients that the reloaded password file does not admit. previous is the configuration before the reload.
func (n *Node) applyPasswordFile(ctx context.Context, previous *config.Config) error {
	m := n.LoadedConfig().Mosquitto()
	if m == nil {
		return nil
	}
	if m.HasPasswords && !previous.Mosquitto().HasPasswords {
		n.conf.passwordsSince.Store(new(time.Now()))
	}
	n.noteRemovedUsers(previous)
	signal(n.conf.reloaded)
	n.releaseFileUsers(previous)
	return n.engine.RecheckLogins(context.WithoutCancel(ctx))
}

// noteRemovedUsers records the users that a reload has removed from the password file. previous is the configuration before that reload.
func (n *Node) noteRemovedUsers(previous *config.Config) {
	before, _ := previous.Translation().Data.(*imports.StartupData)
	for name := range cmp.Or(before, &noStartupData).FileUsers {
		if _, exists := n.findFileUser(name); !exists {
			n.conf.removedUsers.Store(name, nil)
		}
	}
}

// releaseFileUsers frees the users of a configuration that a reload has replaced. Many components keep the one that they started with.
func (n *Node) releaseFileUsers(previous *config.Config) {
	n.conf.fileUsersMu.Lock()
	defer n.conf.fileUsersMu.Unlock()
	if before, ok := previous.Translation().Data.(*imports.StartupData); ok && before != n.startupData() {
		before.FileUsers = nil
	}
}

// isRemovedUser reports whether a reload has removed a user from the password file, and no user of that name exists now.
func (n *Node) isRemovedUser(name string) bool {
	if _, wasRemoved := n.conf.removedUsers.Load(name); !wasRemoved {
		return false
	}
	_, isInFile := n.findFileUser(name)
	_, isStored := n.meta.View().Credential("auth_username", name)
	return !isInFile && !isStored
}

// predatesPasswordFile reports whether a client has sent its username before a reload added the password file, so that nothing has verified it.
func (n *Node) predatesPasswordFile(l engine.Login) bool {
	since := n.conf.passwordsSince.Load()
	return since != nil && l.Account == engine.NoAccount && l.Username != "" && !l.ConnectedAt.IsZero() && l.ConnectedAt.Before(*since)
}

// forgetSessions empties the store of a node whose mosquitto.conf turns persistence off. A cluster needs the copies in a member's store.
func (n *Node) forgetSessions(cfg *config.Config) error {
	if m := cfg.Mosquitto(); m == nil || !m.IsVolatile || !cfg.Bool("store.volatile") || !isStandalone(cfg) {
		return nil
	}
	return os.RemoveAll(n.data.File(StoreDir))
}

// announceClosedPorts names the variables that open what mosquitto does not have.
func (n *Node) announceClosedPorts(cfg *config.Config) {
	if cfg.Mosquitto() == nil {
		return
	}
	if n.listeners.URL("dashboard") == "" && !cfg.IsSet(defaultPasswordKey) {
		n.logging.Always.Info("the console and the REST API are off until an admin password is set", "variable", "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD")
	}
	if n.cluster == nil && !cfg.IsSet("node.cookie") {
		n.logging.Always.Info("the cluster port is off until a cookie is set", "variable", "LACEWING_NODE__COOKIE")
	}
}
