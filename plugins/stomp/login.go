package stomp

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"math"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// guest is login and passcode of the default user in every manual, so it proves nothing.
const guest = "guest"

// logins are what the gateway adds to the engine's chain of authenticators, for its own listeners.
type logins struct {
	anonymous bool
	login     string
	passcode  [sha256.Size]byte
	secret    bool            // the default user has a passcode of its own
	public    bool            // it has that of the manuals, and may try as an anonymous client does
	certNames map[string]bool // has all listeners of the gateway: whether user names come from certificates
}

func readLogins(cfg *config.Config) *logins {
	passcode := cfg.Secret(passcodeKey).Reveal()
	l := &logins{
		anonymous: cfg.Bool(anonymousKey), login: cfg.String(loginKey), passcode: sha256.Sum256([]byte(passcode)),
		certNames: map[string]bool{},
	}
	origin, _ := cfg.Origin(passcodeKey)
	l.secret = passcode != "" && passcode != guest
	// Who turns anonymous clients away does not mean to keep a guest that the configuration never names.
	l.public = passcode == guest && (l.anonymous || origin != config.OriginDefault)
	for _, s := range sockets {
		listener, _ := cfg.Socket(s)
		l.certNames[s.Key] = listener.PeerCertAsUsername != ""
	}
	return l
}

// register puts the rules around the chain. Their names are no plugin's, which would give them a place within it.
func (l *logins) register(e *engine.Engine) (remove func()) {
	last := e.AddAuthenticator("stomp.login", math.MinInt, rule{l, l.after})
	if l.anonymous && !l.secret {
		return last
	}
	first := e.AddAuthenticator("stomp.default_user", math.MaxInt, rule{l, l.before})
	return func() {
		first()
		last()
	}
}

// before is asked before any plugin.
func (l *logins) before(r *engine.ConnectRequest) engine.Decision {
	switch {
	case l.secret && l.isDefault(r):
		return engine.Decision{Result: engine.Allow, ExactUsername: true, ExactClientID: true}
	case !r.HasUsername && !l.anonymous:
		return engine.Decision{Result: engine.Deny, Why: anonymousKey + " is false"}
	}
	return engine.Decision{}
}

// after is asked about those whom no plugin knows. Whom it leaves alone, allow_anonymous of the zone decides about.
func (l *logins) after(r *engine.ConnectRequest) engine.Decision {
	if !r.HasUsername || l.public && l.isDefault(r) || l.certNames[r.Listener] && r.PeerCert != nil {
		return engine.Decision{}
	}
	return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: "no authenticator knows login and passcode"}
}

func (l *logins) isDefault(r *engine.ConnectRequest) bool {
	sum := sha256.Sum256(r.Password)
	return subtle.ConstantTimeCompare(sum[:], l.passcode[:]) == 1 && r.HasUsername && r.Username == l.login
}

// rule is an authenticator that ignores the clients of other listeners.
type rule struct {
	logins *logins
	decide func(*engine.ConnectRequest) engine.Decision
}

// Authenticate implements engine.Authenticator.
func (a rule) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if _, ours := a.logins.certNames[r.Listener]; !ours {
		return engine.Decision{}
	}
	return a.decide(r)
}
