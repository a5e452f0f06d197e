package backend

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Refused is the decision about a client whose password is not right, or that has none.
func Refused(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: why}
}

// Unavailable is the decision about a client of whom nobody can say anything now. It comes
// again, where a wrong password is the last word for some devices.
func Unavailable(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.ServerUnavailable, Why: why}
}

// Screen is [Anonymous.Screen], and nobody waits for a server that is away.
func (s *Server) Screen(r *engine.ConnectRequest, a Anonymous) (d engine.Decision, known bool) {
	if d, known = a.Screen(r); !known && s.Err() != nil {
		return Unavailable(s.name + " does not answer"), true
	}
	return d, known
}

// Decide puts the answer of a server into a decision. err says that there is none.
func Decide(right, found, superuser bool, err error) engine.Decision {
	switch {
	case err != nil:
		return Unavailable("the server gives no answer about the client")
	case !found:
		return engine.Decision{Result: engine.Ignore, Why: "the server does not know the client"}
	case !right:
		return Refused("it is not the password of the client")
	}
	return engine.Decision{Result: engine.Allow, Superuser: superuser}
}
