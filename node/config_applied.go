package node

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// stored are the tables of the store that the configuration and the plugins follow,
// as they were at one moment: each channel is closed when its table has changed since.
type stored struct{ config, plugins, states <-chan struct{} }

// watchStored is called before the tables are read, so that no change falls between.
func (n *Node) watchStored() stored {
	return stored{n.meta.Watch(raftstore.Config), n.meta.Watch(raftstore.PluginConfigs), n.meta.Watch(raftstore.PluginStates)}
}

func (s stored) changed() bool {
	return isClosed(s.config) || isClosed(s.plugins) || isClosed(s.states)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// effect is how far what is stored has been put into effect. Changes from elsewhere
// come later than they can be read in the store.
type effect struct {
	mu      sync.Mutex
	seen    stored        // guarded by mu: what is in effect
	refused error         // guarded by mu: why the configuration in it is not
	next    chan struct{} // guarded by mu: closed when seen changes
}

func (e *effect) get() (seen stored, next <-chan struct{}, refused error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.seen, e.next, e.refused
}

func (e *effect) reached(seen stored, refused error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.next != nil {
		close(e.next)
	}
	e.seen, e.refused, e.next = seen, refused, make(chan struct{})
}

// follow puts into effect what has changed since it was seen.
func (n *Node) follow(ctx context.Context, before stored) {
	now := n.watchStored()
	_, _, refused := n.effect.get()
	if isClosed(before.config) || isClosed(before.plugins) {
		n.plugins.Arrange()
		if refused = n.Reconfigure(ctx); refused != nil && ctx.Err() == nil {
			n.log.Error("stored configuration not in effect", "err", refused)
		}
	}
	if isClosed(before.states) {
		if err := n.plugins.Sync(ctx); err != nil && ctx.Err() == nil {
			n.log.Error("stored plugin states not in effect", "err", err)
		}
	}
	n.effect.reached(now, refused)
}

// effectWait is how long a reader waits for what is stored to be in effect.
const effectWait = 400 * time.Millisecond

// effective waits until all that the store shows of configuration and of plugins is in
// effect. It reports false when it is not in time, or was refused: then what is in
// effect is older than what was acknowledged.
func (n *Node) effective(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, effectWait)
	defer cancel()
	for {
		seen, next, refused := n.effect.get()
		if !seen.changed() {
			return refused == nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return false
		}
	}
}
