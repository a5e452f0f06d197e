package bridge

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file tells the bridges that their data has been restored, and fetches the retained messages that such data lacks.

// Versions are the recorded protocol versions, by the name of the bridge and the digest of an address.
type Versions map[string]map[string]string

// restoreRecord is the replicated record of the last restore.
type restoreRecord struct {
	ID       string    `json:"id"`
	At       time.Time `json:"at"`
	Versions Versions  `json:"versions,omitempty"`
}

func readRestore(records outbox.Records) (r restoreRecord) {
	records.Get(restoreKey, &r)
	return r
}

// VersionsForBackup returns the versions that are recorded with a node's outboxes, and that the metadata therefore lacks.
func VersionsForBackup(store *raftstore.Store, e *engine.Engine) (all Versions) {
	for _, o := range e.Outboxes() {
		name, ours := strings.CutPrefix(o.Name(), outboxPrefix)
		if _, leased := outbox.Read(store)[leasePrefix+name]; !ours || leased {
			continue
		}
		var x note
		x.load(o, false)
		for digest, record := range x.history.book("").Records {
			if digest != "" && record.Version != "" {
				all = with(all, name, with(all[name], digest, record.Version))
			}
		}
	}
	return all
}

// MarkRestored makes all bridges treat their remote sessions as inherited. Call it during a full restore, before they connect.
// hasBridges says that a node has the settings of a bridge. Without any bridge, it writes no record, which would keep a single
// node from joining a cluster.
func MarkRestored(ctx context.Context, store *raftstore.Store, e *engine.Engine, hasBridges bool, versions Versions) error {
	for _, o := range e.Outboxes() {
		hasBridges = hasBridges || strings.HasPrefix(o.Name(), outboxPrefix)
	}
	if !hasBridges && len(versions) == 0 && len(leasedHomes(store.View())) == 0 {
		return nil
	}
	return outbox.Write(ctx, store, restoreKey, restoreRecord{rand.Text()[:12], e.ClusterTime(time.Now()), versions})
}

// MarkMetadataRestored is MarkRestored after a restore that has replaced only the metadata before. The outboxes are unchanged, so it
// does nothing unless a lease now names another home.
func MarkMetadataRestored(ctx context.Context, store *raftstore.Store, e *engine.Engine, before raftstore.View) error {
	old := leasedHomes(before)
	for key, home := range leasedHomes(store.View()) {
		if home != old[key] {
			return MarkRestored(ctx, store, e, true, nil)
		}
	}
	return nil
}

func leasedHomes(v raftstore.View) (homes map[string]string) {
	records := outbox.ReadView(v)
	for key := range records {
		var l lease
		if strings.HasPrefix(key, leasePrefix) && records.Get(key, &l) {
			homes = with(homes, key, l.Home)
		}
	}
	return homes
}

// maxFetchTime is how long after the last SUBACK the retained messages of an inherited session are expected on a busy connection.
const maxFetchTime = 2 * time.Minute

// keepsLocalValue reports whether a retained message that an inherited session sends must not replace the local one, because that was
// published here with the present data, or is queued for the remote broker.
func (r *relay) keepsLocalValue(name string) bool {
	x := &r.replays
	if !r.record.NeedsRetained || r.settings.resendRetained || x.seen[name] {
		return false
	}
	local := r.env.Engine.RetainedOf(name)
	if local == nil || local.From == r.queue.ClientID() || local.At.Before(r.restoredAt) && !r.wasQueued(name, local) {
		return false
	}
	if r.requested == nil && !x.remoteBacklog { // this was the replay, so the next message is a new one
		x.seen = with(x.seen, name, true)
	}
	return true
}

// watchFetch records that the retained messages of an inherited session have arrived. Until then, each connection asks for them.
func (r *relay) watchFetch(ctx context.Context) {
	if !r.record.NeedsRetained || r.adopted || r.requested != nil {
		return
	}
	subscribedAt := r.replays.until.Add(-replayWindow)
	quietSince := subscribedAt
	if r.receivedAt.After(subscribedAt) && r.now.Sub(subscribedAt) < maxFetchTime {
		quietSince = r.receivedAt
	}
	if r.replays.until.IsZero() || r.isSilentAfter(quietSince, replayWindow) { // zero: nothing was requested
		r.record.NeedsRetained = false
		r.saveProgress(ctx)
	}
}
