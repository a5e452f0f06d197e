package backend

import "github.com/lacewing-mqtt/lacewing/engine"

// ReasonInEMQX returns the name that EMQX 4 and 5 have for the reason why a connection ended. The engine's reasons are those
// of EMQ X 3.
func ReasonInEMQX(c *engine.ClientInfo, reason string) string {
	switch {
	case reason == engine.ReasonClosed:
		return "tcp_closed"
	case reason == engine.ReasonTakenOver && c.CleanStart:
		return "discarded"
	case reason == engine.ReasonTakenOver:
		return "takenover"
	}
	return reason
}
