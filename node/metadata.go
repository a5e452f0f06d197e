package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// banned reports whether a client is banned.
func (n *Node) banned(clientID, username string, ip netip.Addr) bool {
	_, banned := n.meta.View().Banned(clientID, username, ip, n.banTime())
	return banned
}

// bannedFolded reports whether a ban matches the client ID or username in another spelling, such as another case.
func (n *Node) bannedFolded(clientID, username string) bool {
	_, banned := n.meta.View().BannedFolded(clientID, username, n.banTime())
	return banned
}

// reportLostSecrets raises an alarm about the secrets that a wrong seal.key cannot decrypt, until they have been replaced.
func (n *Node) reportLostSecrets(ctx context.Context) {
	names := n.meta.ListLostSecrets()
	if len(names) == 0 {
		return
	}
	n.log.Error("seal.key cannot decrypt the stored secrets", "lost_secrets", names)
	for ; len(names) > 0; names = n.meta.ListLostSecrets() {
		n.engine.Alarms().Update(alarm.MetadataUnrepairable.New(fmt.Sprintf(
			`seal.key cannot decrypt %s, and backups fail. Stop the node, and put the original file back or run "lacewing ctl store repair --metadata-from FILE" `+
				"with a backup. Otherwise delete what is named and create it again.", strings.Join(names, ", "))))
		if !periodic.Sleep(ctx, time.Second) {
			return
		}
	}
	n.engine.Alarms().Clear(alarm.MetadataUnrepairable.ID())
}

// sweepInterval is how often expired bans are deleted. A ban stops applying when it expires, even if it is not deleted.
const sweepInterval = time.Minute

// followMetadata applies changes to the stored configuration and plugin states, from whichever node they come. It also
// periodically retries plugins that failed to start and, on the leader, deletes expired bans and memberships.
func (n *Node) followMetadata(ctx context.Context) {
	var clock cautiousClock
	clock.read(time.Now(), n.now())
	rejections := &rejectionLog{log: n.log, onLasting: n.closeIfOutdated}
	defer rejections.update(nil)
	for sweep := n.engine.Scheduler().Next(sweepInterval); ; {
		applied, _, _ := n.conf.progress.get()
		select {
		case <-ctx.Done():
			return
		case <-applied.config:
			n.applyStored(ctx, applied, rejections)
		case <-applied.pluginConfigs:
			n.applyStored(ctx, applied, rejections)
		case <-applied.pluginStates:
			n.applyStored(ctx, applied, rejections)
		case <-sweep:
			sweep = n.engine.Scheduler().Next(sweepInterval)
			now := clock.read(time.Now(), n.now())
			if err := errors.Join(n.meta.CompleteSettings(ctx), n.plugins.Sync(ctx)); err != nil { // the plugin set has already logged the first failure
				n.log.Debug("retrying plugins failed", "err", err)
			}
			if n.gate.Has(gate.Applying) {
				n.applyStored(ctx, applied, rejections)
			} else if !n.isImporting() {
				n.reviewListeners()
			}
			if n.meta.Leads() {
				if err := n.meta.SweepBans(ctx, now); err != nil && ctx.Err() == nil {
					n.log.Warn("cannot delete expired bans", "err", err)
				}
				if err := n.meta.SweepMemberships(ctx, now); err != nil && ctx.Err() == nil {
					n.log.Warn("cannot delete expired memberships", "err", err)
				}
			}
		}
	}
}
