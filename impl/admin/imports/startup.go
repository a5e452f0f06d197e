package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// StartupData is what a node imports by itself when it starts from the files of EMQX 5 or mosquitto.
type StartupData struct {
	// Database has the records that all nodes of EMQX share. A cluster imports them once: the copy of a node that starts later may be
	// older, and have users that were deleted.
	Database   []*api.ImportBatch
	Rules      string             // replace the ACL file in the whole cluster, because some of them are in that database
	Own        []*api.ImportBatch // the records of that database that only this node has
	Unreadable error              // why the database cannot be imported

	Bootstrap []*api.ImportBatch // the users of the bootstrap file

	FileUsers map[string]raftstore.Credential // of mosquitto's password file, by name; they are never stored
	IsLossy   bool                            // the operator accepts that records of Own cannot be stored

	Release func() // if set, it frees the memory that the payloads in Own have used
}

// AttachTo makes s travel with each configuration that is loaded with t.
func (s *StartupData) AttachTo(t *config.Translation) { t.StartupData = s }

// StartupDataOf returns what is attached to t, or empty data.
func StartupDataOf(t *config.Translation) *StartupData {
	if s, ok := t.StartupData.(*StartupData); ok {
		return s
	}
	return new(StartupData)
}

// HasDatabase reports whether the node has found a database, readable or not.
func (s *StartupData) HasDatabase() bool { return s.isShared() || s.Own != nil }

// HasRecords reports whether clients must wait for the import of that database.
func (s *StartupData) HasRecords() bool { return s.isShared() || len(s.Own) > 0 }

// isShared reports whether the database has records for the whole cluster.
func (s *StartupData) isShared() bool { return s.Database != nil || s.Unreadable != nil }

// databaseTaken identifies the receipt for a whole [StartupData.Database].
var databaseTaken = identify("database", "EMQX 5")

// TakeDatabase imports the database of s, unless the cluster has imported one. isReplaced says that an operator has imported an
// export in place of an unreadable database.
func (im *Service) TakeDatabase(ctx context.Context, s *StartupData, isReplaced bool) (api.ImportTallies, error) {
	in, sum := im.intake, api.ImportTallies{}
	if !admin.CatchUp(ctx, in.store.Sync) {
		return nil, raftstore.ErrNoLeader
	}
	stats, _ := in.engine.StoreStats() // the import reports a store that fails
	zone, _ := in.engine.Zone(engine.DefaultZoneName)
	queueLimit := cmp.Or(zone.MaxQueueBytes64, int64(zone.MaxQueueBytes))
	takeover := takeOptions{isTakeover: true, pagesQueues: shouldPageQueues(s.Own, queueLimit, stats.MaxBytes)}
	if err := im.takeAll(ctx, s.Own, takeover, s.IsLossy, sum); err != nil || !s.isShared() || in.hasReceipt(databaseTaken) {
		return sum, err
	}
	if s.Unreadable != nil && !isReplaced {
		return nil, s.Unreadable
	}
	if _, hasRules := in.store.View().AccessRules(); s.Rules != "" && !hasRules {
		rules, err := acl.Parse("acl.conf", strings.NewReader(s.Rules))
		if err == nil {
			err = in.store.PutAccessRules(ctx, raftstore.AccessVersion{Number: 1, Time: time.Now().UnixNano(), By: "import from EMQX 5", Rules: rules.Len(), Text: []byte(s.Rules)})
		}
		if err != nil && !errors.Is(err, raftstore.ErrExists) { // another node may be importing too
			return nil, fmt.Errorf("store the access rules: %w", err)
		}
	}
	if err := im.takeAll(ctx, s.Database, takeOptions{}, false, sum); err != nil {
		return nil, err
	}
	return sum, in.store.AddReceipts(ctx, slices.Concat(databaseTaken[:], present[:], present[:]))
}

const (
	// maxUnpagedTakeover is the memory up to which the queues of a takeover stay there. It does not follow the node's memory limit, because
	// a start with more memory must continue a queue in the way that it was begun, or its order would change.
	maxUnpagedTakeover = 32 << 20
	// queuedMessageMemory is about what a queued message takes in memory beyond its size.
	queuedMessageMemory = 256
)

// shouldPageQueues reports whether the queues of a takeover move to disk. Only there can a limit drop imported messages, so they stay
// in memory if they are small, or if they already exceed a limit in bytes. A limit below 1 means none.
func shouldPageQueues(batches []*api.ImportBatch, queueLimit, storeLimit int64) bool {
	var total, messages int64
	for _, b := range batches {
		for _, s := range b.Sessions {
			var size int64
			for _, m := range s.Queue {
				size += int64(len(m.Topic) + len(m.Payload) + len(m.Properties))
			}
			if queueLimit > 0 && size > queueLimit { // mosquitto counts only the payloads
				return false
			}
			total, messages = total+size, messages+int64(len(s.Queue))
		}
	}
	memory := total + messages*queuedMessageMemory
	fitsIntoStore := storeLimit <= 0 || memory <= storeLimit/4*3 // the rest is about the store's reserve
	return memory > maxUnpagedTakeover && fitsIntoStore
}

// TakeBootstrap imports the users of the bootstrap file. They follow the file until somebody changes or deletes them. Their receipts
// differ from those of other imports, so a password from EMQX's database takes precedence, as it does in EMQX.
func (im *Service) TakeBootstrap(ctx context.Context, s *StartupData) (api.ImportTally, error) {
	sum := api.ImportTallies{}
	err := im.takeAll(ctx, s.Bootstrap, takeOptions{userScope: "bootstrap "}, false, sum)
	if err == nil && sum["users"].Kept > 0 { // another node may have stored the same users at the same time
		clear(sum)
		err = im.takeAll(ctx, s.Bootstrap, takeOptions{userScope: "bootstrap "}, false, sum)
	}
	return sum["users"], err
}

// takeAll imports batches and adds their outcome to sum. Unless isLossy, it fails if an item could not be stored.
func (im *Service) takeAll(ctx context.Context, batches []*api.ImportBatch, o takeOptions, isLossy bool, sum api.ImportTallies) error {
	for _, b := range batches {
		tallies, err := im.intake.take(ctx, b, im.retainsInMemory(), o)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, kind := range slices.Sorted(maps.Keys(tallies)) {
			t, was := tallies[kind], sum[kind]
			if len(t.Faults) > 0 && !isLossy && kind != "retained" && kind != "delayed" { // a limit may refuse a message, which decides no access
				return fmt.Errorf("import %s: %s", kind, t.Faults[0])
			}
			names := append(was.KeptNames, t.KeptNames...)
			sum[kind] = api.ImportTally{Here: was.Here + t.Here, Kept: was.Kept + t.Kept, KeptNames: names[:min(len(names), maxNamed)], Faults: append(was.Faults, t.Faults...)}
		}
	}
	return nil
}

func (in *intake) hasReceipt(id identity) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ledger.read(in.store.View())
	return in.ledger.has(id)
}
