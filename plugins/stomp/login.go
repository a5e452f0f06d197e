package stomp

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"math"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// guest is the well-known login and passcode of the default user, so it does not authenticate anyone.
const guest = "guest"

// logins holds the login rules that the gateway adds to the engine's authentication chain. They apply only to the
// gateway's listeners.
type logins struct {
	anonymous bool
	login     string
	passcode  [sha256.Size]byte
	secret    bool            // the default user has a passcode other than guest
	public    bool            // the default user has the passcode guest and is treated as an anonymous client
	certNames map[string]bool // for each of the gateway's listeners, whether usernames come from certificates
}

func readLogins(cfg *config.Config) *logins {
	passcode := cfg.Secret(passcodeKey).Reveal()
	l := &logins{
		anonymous: cfg.Bool(anonymousKey), login: cfg.String(loginKey), passcode: sha256.Sum256([]byte(passcode)),
		certNames: map[string]bool{},
	}
	origin, _ := cfg.Origin(passcodeKey)
	l.secret = passcode != "" && passcode != guest
	// If anonymous clients are turned off, guest is accepted only when the configuration sets it explicitly.
	l.public = passcode == guest && (l.anonymous || origin != config.OriginDefault)
	for _, s := range sockets {
		listener, _ := cfg.Socket(s)
		l.certNames[s.Key] = listener.PeerCertAsUsername != ""
	}
	return l
}

// register adds one authenticator before the chain and one after it. Their names differ from any plugin's, so that
// auth.order cannot move them.
func (l *logins) register(e *engine.Engine) (remove func()) {
	last := e.AddAuthenticator("stomp.login", math.MinInt, rule{logins: l, decide: l.after})
	if l.anonymous && !l.secret {
		return last
	}
	first := e.AddAuthenticator("stomp.default_user", math.MaxInt, rule{logins: l, decide: l.before, admits: l.secret})
	return func() {
		first()
		last()
	}
}

// before runs before all plugins. It accepts the default user and enforces stomp.allow_anonymous.
func (l *logins) before(r *engine.ConnectRequest) engine.Decision {
	switch {
	case l.secret && l.isDefault(r):
		return engine.Decision{Result: engine.Allow, ExactUsername: true, ExactClientID: true}
	case !r.HasUsername && !l.anonymous:
		return engine.Decision{Result: engine.Deny, Why: anonymousKey + " is false"}
	}
	return engine.Decision{}
}

// after runs for clients that no plugin knows. If it makes no decision, the zone's allow_anonymous applies.
func (l *logins) after(r *engine.ConnectRequest) engine.Decision {
	if !r.HasUsername || l.public && l.isDefault(r) || l.certNames[r.Listener] && r.PeerCert != nil {
		return engine.Decision{}
	}
	return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: "no authenticator accepts the login and passcode"}
}

func (l *logins) isDefault(r *engine.ConnectRequest) bool {
	sum := sha256.Sum256(r.Password)
	return subtle.ConstantTimeCompare(sum[:], l.passcode[:]) == 1 && r.HasUsername && tenantname.Trim(r.Tenant, r.Username) == l.login
}

// rule is an authenticator that ignores the clients of other listeners.
type rule struct {
	logins *logins
	decide func(*engine.ConnectRequest) engine.Decision
	admits bool // decide allows the default user
}

// Authenticate implements engine.Authenticator.
func (a rule) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if _, ours := a.logins.certNames[r.Listener]; !ours {
		return engine.Decision{}
	}
	return a.decide(r)
}

// HasUser implements [engine.UserList].
func (a rule) HasUser(username string) bool { return a.admits && username == a.logins.login }

// Proof implements [engine.Prover].
func (a rule) Proof(listener string) (engine.Proof, bool) {
	_, ours := a.logins.certNames[listener]
	return engine.Proof{Verified: engine.NameUsername}, ours && a.admits
}
