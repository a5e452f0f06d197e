package backend

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Refused returns the decision for a client whose password is wrong or missing.
func Refused(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: why}
}

// Unavailable returns the decision for a client that cannot be checked now. Its code makes clients retry, whereas some
// devices give up after "bad username or password".
func Unavailable(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.ServerUnavailable, Why: why}
}

// Screen is like [Anonymous.Screen], and also rejects a client immediately while the server is down.
func (s *Server) Screen(r *engine.ConnectRequest, a Anonymous) (d engine.Decision, known bool) {
	if d, known = a.Screen(r); known {
		return d, true
	}
	if why := s.Err(); why != nil {
		return Unavailable(s.describeFailure(why)), true
	}
	return d, known
}

// Decide converts the result of a lookup into a decision. A non-nil err means that the lookup failed.
func Decide(right, found, superuser bool, err error) engine.Decision {
	switch {
	case err != nil:
		return Unavailable("the lookup of the client failed")
	case !found:
		return engine.Decision{Result: engine.Ignore, Why: "the server has no record of the client"}
	case !right:
		return Refused("the password is wrong")
	}
	return engine.Decision{Result: engine.Allow, Superuser: superuser}
}
