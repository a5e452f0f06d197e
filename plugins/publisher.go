package plugins

import "github.com/lacewing-mqtt/lacewing/engine"

// MayPublish reports whether the access rules allow the publisher of m to publish to another topic. Plugins call it
// before they redirect a message. Messages from the broker itself are always allowed. If the publisher has
// disconnected, as with a will, only its client ID and username are checked.
func MayPublish(e *engine.Engine, m *engine.Message, to string) bool {
	if m.Inside {
		return true
	}
	c, connected := e.Client(m.From)
	if !connected || c.Username != m.Username { // another user may have taken over the client ID
		c = engine.ClientInfo{ClientID: m.From, Username: m.Username, HasUsername: m.HasUsername}
	}
	return e.AuthorizedToRedirect(&c, m, to)
}
