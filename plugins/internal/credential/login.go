package credential

import (
	"context"
	"runtime"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var refused = engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword}

// Authenticate implements engine.Authenticator: without a name or a password the
// client is refused, a name that is not in the table is left to others.
func (p *Plugin) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	d, _ := p.decide(r, true)
	return d
}

// Screen implements engine.Screener: only a client with a costly hash has to wait.
func (p *Plugin) Screen(r *engine.ConnectRequest) (engine.Decision, bool) { return p.decide(r, false) }

// Blocking implements engine.Blocking.
func (p *Plugin) Blocking() bool { return true }

// AuthLimits implements engine.Limited: a hash takes a processor, and some take much memory.
func (p *Plugin) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: min(runtime.GOMAXPROCS(0), 8)}
}

func (p *Plugin) decide(r *engine.ConnectRequest, mayBlock bool) (d engine.Decision, known bool) {
	d, known = p.byPassword(r, mayBlock)
	if c := r.PeerCert; d.Result == engine.Deny && p.TrustCertificates && c != nil && r.Username != "" &&
		(r.Username == c.CommonName || r.Username == c.Subject) {
		d = engine.Decision{Result: engine.Ignore}
	}
	return d, known
}

func (p *Plugin) byPassword(r *engine.ConnectRequest, mayBlock bool) (d engine.Decision, known bool) {
	name, ok := p.Table.Name(r)
	if !p.anonymous.Ignores(r) && (!ok || r.Password == nil) {
		return refused, true
	}
	c, ok := p.store.View().Credential(p.Table.Kind, name)
	switch {
	case !ok:
		return engine.Decision{Result: engine.Ignore}, true
	case r.Password == nil:
		return refused, true
	case !mayBlock && c.Costly():
		return d, false
	case !c.Check(string(r.Password)):
		return refused, true
	case c.Renewable():
		select {
		case p.rehashQueue <- &rehashJob{c, string(r.Password)}:
		default:
		}
	}
	return engine.Decision{Result: engine.Allow, IDOnly: p.Table.IDOnly, ExactUsername: true, ExactClientID: true}, true
}

// rehashJob is an imported credential with the password that has just opened it.
type rehashJob struct {
	old      raftstore.Credential
	password string
}

// maxRehashQueue wait at a time. A further one, like one that fails, is made at a later login.
const maxRehashQueue = 16 << 10

// rehashLoop makes imported credentials anew, one at a time, until ctx ends.
func (p *Plugin) rehashLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-p.rehashQueue:
			if now, _ := p.store.View().Credential(r.old.Kind, r.old.ID); now.Hash != r.old.Hash || !p.store.HasLeader() {
				continue
			}
			if err := p.store.RenewCredential(ctx, r.old, r.password); err != nil {
				p.log.Debug("imported credential not made anew", "err", err)
			}
		}
	}
}
