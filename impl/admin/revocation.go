package admin

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The kinds of [Credential] that belong to no plugin.
const (
	KindAPIKey    = "api_key"
	KindAdminUser = "admin_user"
)

// Credential names an API key, an admin user, or the password that a plugin stores for a device.
type Credential struct {
	Kind string // KindAPIKey, KindAdminUser or the name of the plugin
	Name string
}

// AskRevoked makes a node catch up with the metadata. The result is the file or variable in which the node's configuration
// states the credential, or "".
const AskRevoked Query[Credential, string] = "credential.revoked"

// AskConfirm makes a node wait until it has received a change of access, and put it into effect.
const AskConfirm Query[raftstore.AccessChange, struct{}] = "access.confirm"

// ConfirmTimeout is how long a change of access waits for the nodes.
const ConfirmTimeout = 5 * time.Second

// ConfirmAccess waits until the changes of access that were made with ctx are in effect on all reachable nodes, and returns the other
// nodes. The result is never nil. See [raftstore.WithReceipt].
//
// The request pipeline calls it before every response. Only an operation that has the result in its own response needs to call it.
func (c *Cluster) ConfirmAccess(ctx context.Context) (pending []string) {
	change := raftstore.TakeChange(ctx)
	if change.Index == 0 {
		return []string{}
	}
	_, pending = ConfirmAccessBy(ctx, c, AskConfirm.With(change))
	return pending
}

// ConfirmAccessBy is [Cluster.ConfirmAccess] with another query, which has a result. That query must catch up with the metadata.
func ConfirmAccessBy[T any](ctx context.Context, c *Cluster, ask func(context.Context, Node) (T, error)) (results []T, pending []string) {
	raftstore.TakeChange(ctx)
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), ConfirmTimeout) // the write may have used up the request's time
	defer cancel()
	results, pending = Confirm(limited, c.Nodes(), ask)
	NotePending(ctx, pending)
	return results, pending
}

// WarnPending warns of the nodes that have not confirmed a change of access, if there are any.
func WarnPending(ctx context.Context, pending []string) {
	if len(pending) > 0 {
		Warn(ctx, "not confirmed by %s; a node applies the change as soon as it receives it from the cluster", strings.Join(pending, ", "))
	}
}

// ConfirmRevocation confirms the deletion of a credential, and warns of the files that could undo it.
func (c *Cluster) ConfirmRevocation(ctx context.Context, deleted Credential) {
	sources, pending := ConfirmAccessBy(ctx, c, func(ctx context.Context, n Node) (source Of[string], err error) {
		source.Node = n.Name()
		source.Value, err = AskRevoked.With(deleted)(ctx, n)
		return source, err
	})
	for _, source := range sources {
		if source.Value != "" {
			Warn(ctx, "node %s still states %.100q in %s; remove it there, or a new node with that configuration will create it again", source.Node, deleted.Name, source.Value)
		}
	}
	WarnPending(ctx, pending)
}

// SyncDeletions waits until a crash cannot bring deleted sessions back. A store that cannot write is no reason to fail, because
// deleting sessions is how it gets the room to write again.
func SyncDeletions(ctx context.Context, e *engine.Engine) error {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	if err := e.Sync(ctx); err != nil && !errors.Is(err, packet.QuotaExceeded) {
		return Fail(Retryable, "the deletion is not persisted, so a crash could undo it; try again")
	}
	return nil
}
