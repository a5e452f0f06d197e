package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

const (
	drainPage  = 256                    // sessions that one node is asked to take at a time
	drainCall  = 60 * time.Second       // for a page
	drainPause = 200 * time.Millisecond // between two rounds
)

// drain is a node's giving its sessions to the others.
type drain struct {
	mu    sync.Mutex
	stop  context.CancelFunc // guarded by mu; nil: it does not
	ended chan struct{}      // guarded by mu: closed when it has stopped
	state api.ClusterDrain   // guarded by mu
}

// drainStatus is how far it is, or nil.
func (n *Node) drainStatus() *api.ClusterDrain {
	n.drain.mu.Lock()
	defer n.drain.mu.Unlock()
	if n.drain.stop == nil {
		return nil
	}
	s := n.drain.state
	return &s
}

// beginDrain begins to give the sessions to other nodes, and goes on in the background. Errors: cluster.ErrRefused.
func (n *Node) beginDrain() error {
	switch {
	case len(n.cluster.Peers()) == 0:
		return fmt.Errorf("%w: the node is alone", cluster.ErrRefused)
	case len(n.takers()) == 0:
		return fmt.Errorf("%w: no other node can take sessions now", cluster.ErrRefused)
	}
	d := &n.drain
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stop != nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	d.stop, d.ended, d.state = stop, make(chan struct{}), n.undrained()
	d.state.Since, d.state.Done = time.Now(), false
	n.log.Info("the node gives its sessions to others and lets no client in", "sessions", d.state.Sessions)
	go func(ended chan struct{}) {
		defer close(ended)
		n.keepDraining(ctx)
	}(d.ended)
	return nil
}

// stopDrain takes clients again.
func (n *Node) stopDrain() {
	d := &n.drain
	d.mu.Lock()
	stop, ended := d.stop, d.ended
	d.mu.Unlock()
	if stop == nil {
		return
	}
	stop()
	<-ended
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended == ended {
		d.stop = nil
		n.log.Info("the node takes clients again")
	}
}

// keepDraining goes on until ctx ends: who was connecting when it began may have a session later.
func (n *Node) keepDraining(ctx context.Context) {
	n.engine.Drain(true)
	defer n.engine.Drain(false)
	defer n.engine.GiveDelayed("")
	d := &n.drain
	for {
		n.engine.GiveDelayed(n.heir())
		err := n.drainRound(ctx)
		if ctx.Err() != nil {
			return
		}
		s := n.undrained()
		if err != nil && !s.Done {
			text := err.Error()
			s.Note = &text
		}
		d.mu.Lock()
		if s.Since = d.state.Since; s.Done && !d.state.Done {
			n.log.Info("the node has nothing left for its cluster", "took", time.Since(s.Since).Round(time.Millisecond))
		}
		d.state = s
		d.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainPause):
		}
	}
}

// takers are the nodes that can take sessions, by identity.
func (n *Node) takers() (ids []string) {
	for _, p := range n.cluster.Peers() {
		if !p.Down {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// delayedLevel is the feature level from which on all members take delayed messages.
const delayedLevel = 4

// heir is the node that gets the delayed messages, "" for none.
func (n *Node) heir() string {
	if takers := n.takers(); len(takers) > 0 && n.meta.FeatureLevel() >= delayedLevel {
		return takers[0]
	}
	return ""
}

// undrained is what the cluster would lose if the node left now, and why that may not get less.
func (n *Node) undrained() (s api.ClusterDrain) {
	_, s.Sessions = n.engine.Sessions(0, 0)
	_, s.Messages = n.engine.Moves()
	s.Delayed, _ = n.engine.Delayed()
	for _, l := range n.engine.Links() {
		s.Messages += l.Queue
	}
	outbound := 0
	for _, o := range n.engine.Outboxes() {
		outbound += o.Info().Len
	}
	if s.Messages += outbound; outbound > 0 {
		s.Note = new("messages wait for a web hook or a bridge: lacewing ctl webhook list, lacewing ctl bridges list")
	}
	var down []string
	for _, p := range n.cluster.Peers() {
		if p.Down {
			down = append(down, p.Name)
		}
	}
	if s.Messages > outbound && len(down) > 0 {
		note := "messages wait for nodes that are down: " + strings.Join(down, ", ")
		s.Note = &note
	}
	s.Done = s.Sessions+s.Messages == 0 && (s.Delayed == 0 || n.meta.FeatureLevel() < delayedLevel)
	return s
}

// drainRound ends the connections that there are, and has the sessions taken once.
func (n *Node) drainRound(ctx context.Context) error {
	if !n.cluster.MarksHold() { // in the first moments of a cluster; no session can move before
		return errors.New("the cluster has not said yet which nodes are up")
	}
	var failed error
	for from := ""; ctx.Err() == nil; {
		stay, next, err := n.engine.Expel(ctx, from)
		if err != nil || next == "" {
			return errors.Join(failed, err)
		}
		from = next
		for len(stay) > 0 && ctx.Err() == nil {
			takers := n.takers()
			if len(takers) == 0 {
				return errors.New("no other node is up")
			}
			errs := make([]error, len(takers))
			var all sync.WaitGroup
			for i, id := range takers {
				some := stay[:min(drainPage, (len(stay)+len(takers)-1-i)/(len(takers)-i))]
				stay = stay[len(some):]
				if len(some) == 0 {
					continue
				}
				all.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, drainCall)
					defer cancel()
					left, err := n.cluster.Adopt(ctx, id, some)
					if err == nil && len(left) > 0 {
						err = fmt.Errorf("%d sessions are not taken yet", len(left))
					}
					errs[i] = err
				})
			}
			all.Wait()
			if err := errors.Join(errs...); err != nil && failed == nil {
				failed = err
			}
		}
	}
	return ctx.Err()
}
