package replica

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// This file finds damaged copies and has them replaced. See "Damage" in DESIGN.md.

const (
	// verifyRate is how many bytes a node reads per heartbeat while it verifies its copies.
	verifyRate = 2 << 20
	// verifyAfter is the least number of heartbeats between two rounds of verification.
	verifyAfter = 60
	// verifyRest is how many times its own duration a round is followed by a pause.
	verifyRest = 10
)

// repair is a group's state for the replacement of damaged copies.
type repair struct {
	damage error // of this copy's files; the copy still votes and stores

	// On the leader, replacing is the damaged follower that is next. No other is chosen until it has left the group,
	// because each replacement takes a vote away for a while. release says that the group can do without it now.
	replacing uint64
	release   bool
}

// verifyLoop reads all copies on the node again and again, until ctx ends.
func (n *Node) verifyLoop(ctx context.Context) {
	sleep := func(d time.Duration) error {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
		return ctx.Err()
	}
	unpaid := 0
	pace := func(bytes int) error {
		if unpaid += bytes; unpaid < verifyRate {
			return nil
		}
		heartbeats := unpaid / verifyRate
		unpaid %= verifyRate
		return sleep(time.Duration(heartbeats) * n.o.Heartbeat)
	}
	for took := time.Duration(0); ; {
		if len(n.allGroups()) == 0 {
			select {
			case <-ctx.Done():
			case <-n.added:
			}
		}
		if sleep(max(verifyAfter*n.o.Heartbeat, verifyRest*took)) != nil {
			return
		}
		began := time.Now()
		for _, g := range n.allGroups() {
			err := g.log.Verify(pace)
			if err == nil {
				err = g.verifyPages(pace)
			}
			if isDamage(err) {
				_ = g.do(func() { g.noteDamage(err) }) // the files of a group that has stopped may have been moved
			} else if err != nil && ctx.Err() == nil {
				g.logger.Warn("cannot verify the copy of a journal", "err", err)
			}
		}
		took = time.Since(began)
	}
}

// noteDamage records that the copy cannot be replayed.
func (g *group) noteDamage(err error) {
	if g.damage == nil {
		g.damage = err
		g.logger.Error("copy of a journal is damaged", "err", describe(err))
		g.n.o.Unusable(g.home, err)
	}
}

// planRepair lets the leader give up a damaged copy, if the other copies are current and form a quorum.
func (g *group) planRepair() {
	c := g.config()
	if p := g.peerOf(g.replacing); !c.isMember(g.replacing) || p != nil && p.link() != nil && p.flags&flagDamaged == 0 {
		g.replacing = raft.None
	}
	intact := false
	for _, p := range g.peers {
		if damaged := p.flags&flagDamaged != 0; !damaged {
			intact = intact || c.isVoter(p.copy) && g.active(p.copy)
		} else if g.replacing == raft.None && c.isMember(p.copy) && g.within(p.answeredAt, silentAfter) { // the damage may keep it from writing
			g.replacing = p.copy
		}
	}
	g.release = false
	if g.damage == nil && g.replacing == raft.None || len(c.Outgoing) > 0 || g.lastChange > g.applied {
		return
	}
	progress := g.progress()
	canSpare := func(id uint64) bool {
		return c.hasQuorum(func(voter uint64) bool { return voter != id && g.current(voter, progress[voter]) })
	}
	if g.damage == nil {
		g.release = canSpare(g.replacing)
	} else if intact && canSpare(g.Copy) { // a damaged leader could not fill a new copy, so it goes first
		g.fail(g.damage)
	}
}

// isLost reports whether err means that a copy will never vote again.
func isLost(err error) bool { return isDamage(err) || errors.Is(err, ErrContradicted) }

// describe returns the text of an error. For damage it omits the advice, because copies are replaced without an operator.
func describe(err error) string {
	if d, ok := errors.AsType[*store.DamageError](err); ok {
		return d.Dir + string(filepath.Separator) + d.Damage.String()
	}
	return err.Error()
}
