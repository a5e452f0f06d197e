package node

import (
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
)

// importHost adapts a Node to imports.Host.
type importHost struct{ n *Node }

func (h importHost) OwnConfig() imports.OwnConfig          { return h.n.layers.ownConfig() }
func (h importHost) StartedConfig() *config.Config         { return h.n.conf.started }
func (h importHost) CheckWritable() error                  { return h.n.checkWritable() }
func (h importHost) CheckListener(l config.Listener) error { return h.n.listeners.CheckMQTT(l) }
func (h importHost) AwaitSync(ctx context.Context) error   { return h.n.awaitSync(ctx) }

// CheckReady accepts a node that is closed only because it waits for an import.
func (h importHost) CheckReady() error {
	if s := h.n.status(); s.Cause != gate.Unmigrated {
		return s.Check(gate.Ready)
	}
	return h.n.checkWritable()
}

func (importHost) CheckConfig(cfg *config.Config, aclFile string) error {
	all := engineSettings(cfg)
	_, err := enforce.ReadFile(aclFile)
	err = errors.Join(all.Validate(), err)
	for _, z := range zones(cfg) {
		err = errors.Join(err, z.Validate())
	}
	return err
}

func (h importHost) ApplyMetadata(ctx context.Context) error {
	rejected, _ := h.n.applyMetadata(ctx, false) // the import reports on its plugins itself
	return rejected
}

func (h importHost) OpenListeners() map[string]error {
	h.n.openListeners(true)
	return h.n.listeners.Failures()
}

func (h importHost) FinishSetup(ctx context.Context) {
	h.n.takeover.noteImport()
	_ = h.n.Reconfigure(ctx)                // the import has applied the configuration, so this only reviews the node's state
	_ = h.n.takeover.importStartupData(ctx) // the node's state has the error
}

func (h importHost) ListenerOn(port string) string {
	for _, l := range h.n.Listening() {
		if strings.HasSuffix(l.Address, ":"+port) {
			return l.Name
		}
	}
	return ""
}

func (h importHost) WasUnloaded(plugin string) bool {
	active, known := storedPluginState(h.n.meta, plugin)
	return known && !active
}

// isImporting reports whether only the running import may open listeners.
func (n *Node) isImporting() bool {
	return n.mgmt.services != nil && n.mgmt.services.Imports.IsApplying()
}
