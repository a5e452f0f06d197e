package credential

import (
	"context"
	"fmt"
	"runtime"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The reasons are for the log and the events. A zone may give clients the same code for all of them.
var (
	wrongPassword = backend.Refused("wrong password")
	noPassword    = backend.Refused("the client sent no password")
	unknownUser   = backend.Refused("no user has this name")
)

// Proof implements [engine.Prover].
func (p *Plugin) Proof(string) (engine.Proof, bool) {
	if p.other != nil {
		return engine.Proof{Uncertain: engine.BothNames, AtLeastOne: true, Advice: "Give all devices the same kind of login, and turn " + p.Table.otherKey() + " off."}, true
	}
	return engine.Proof{Verified: engine.NamesOf(!p.Table.IDOnly, p.Table.IDOnly)}, true
}

// Authenticate implements engine.Authenticator. It rejects a client without a name or password, and passes a client
// whose name is not in the table to the next plugin.
func (p *Plugin) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	d, _ := p.decide(r, true)
	return d
}

// Screen implements engine.Screener. Only a credential with an expensive hash needs the worker pool.
func (p *Plugin) Screen(r *engine.ConnectRequest) (engine.Decision, bool) { return p.decide(r, false) }

// Blocking implements engine.Blocking.
func (p *Plugin) Blocking() bool { return true }

// HasUser implements engine.UserList. A login by client ID verifies only a username that equals that ID.
func (p *Plugin) HasUser(username string) bool {
	_, exists, _ := p.find(username)
	return exists
}

// find returns the credential with a name.
func (p *Plugin) find(name string) (c raftstore.Credential, exists, isStored bool) {
	if p.FileUser != nil {
		if c, exists = p.FileUser(name); exists {
			return c, true, false
		}
	}
	c, exists = p.store.View().Credential(p.Table.Kind, name)
	return c, exists, exists
}

// AuthLimits implements engine.Limited. Each hash occupies a CPU, and some need a lot of memory.
func (p *Plugin) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: min(runtime.GOMAXPROCS(0), 8)}
}

func (p *Plugin) decide(r *engine.ConnectRequest, mayBlock bool) (d engine.Decision, known bool) {
	d, known = p.byPolicy(r, mayBlock)
	if d.Result == engine.Deny && p.TrustCertificates && provesUsername(r.PeerCert, r.Username) {
		d = engine.Decision{Result: engine.Ignore}
	}
	if p.Restrict != nil {
		d = p.Restrict(r, d)
	}
	return d, known
}

// provesUsername reports whether a certificate, which may be nil, has the username as its common name or its subject.
func provesUsername(c *engine.PeerCert, username string) bool {
	if c == nil || username == "" {
		return false
	}
	return username == c.CommonName || username == c.Subject || username == certname.Parse([]byte(c.DER)).RFC2253()
}

func (p *Plugin) byPassword(r *engine.ConnectRequest, mayBlock bool) (d engine.Decision, known bool) {
	name, ok := p.Table.Name(r)
	switch {
	case p.anonymous.Ignores(r):
	case !ok && !p.Table.IDOnly:
		return p.anonymous.Refuse(r), true
	case !ok || r.Password == nil:
		return noPassword, true
	}
	c, ok, isStored := p.find(name)
	switch {
	case !ok:
		return engine.Decision{Result: engine.Ignore}, true
	case r.Password == nil:
		return noPassword, true
	case !mayBlock && c.Costly():
		return d, false
	case !c.Check(string(r.Password)):
		if len(r.Password) == 0 {
			return noPassword, true
		}
		return wrongPassword, true
	case isStored && c.Renewable():
		select {
		case p.rehashQueue <- &rehashJob{c, string(r.Password)}:
		default:
		}
	}
	return p.admit(c), true
}

// PredictLogin implements engine.AccountList.
func (p *Plugin) PredictLogin(r *engine.ConnectRequest) engine.Decision {
	name, _ := p.Table.Name(r)
	d := engine.Decision{Result: engine.Ignore, Why: fmt.Sprintf("no user has the %s %q", p.Table.Field, name)}
	if c, exists, _ := p.find(name); exists {
		d = p.admit(c)
	} else if p.refuseUnknown {
		d.Result, d.Code = unknownUser.Result, unknownUser.Code
	}
	if p.Restrict != nil {
		assumed := *r
		assumed.Password = []byte("the right password") // an empty one may be refused
		d = p.Restrict(&assumed, d)
	}
	return d
}

// admit returns the decision about a client that has proved the password of c.
func (p *Plugin) admit(c raftstore.Credential) engine.Decision {
	d := engine.Decision{Result: engine.Allow, Superuser: c.Superuser, IDOnly: p.Table.IDOnly, ExactUsername: true, ExactClientID: true, Account: engine.UsernameAccount}
	d.AccountVersion = c.Version
	if p.Table.IDOnly {
		d.Account = engine.ClientIDAccount
	}
	return d
}

// rehashJob is an imported credential and its password, which a login has just verified.
type rehashJob struct {
	old      raftstore.Credential
	password string
}

// maxRehashQueue is the capacity of the rehash queue. A job that is dropped or fails is repeated at a later login.
const maxRehashQueue = 16 << 10

// rehashLoop renews imported credentials, one at a time, until ctx ends.
func (p *Plugin) rehashLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-p.rehashQueue:
			if now, _ := p.store.View().Credential(r.old.Kind, r.old.ID); now.Hash != r.old.Hash || !now.Renewable() || !p.store.HasLeader() {
				continue
			}
			if err := p.store.RenewCredential(ctx, r.old, r.password); err != nil {
				p.log.Debug("cannot rehash an imported credential", "err", err)
			}
		}
	}
}
