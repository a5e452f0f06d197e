package logging

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// The lines about connections are limited for each client ID, so that one client that keeps reconnecting cannot hide the others.
const (
	connectionLogInterval  = time.Minute
	connectionLogPerClient = 20
	connectionLogTotal     = 6000
)

// FollowConnections implements log.connections.
func (l *Loggers) FollowConnections(e *engine.Engine) {
	e.AddHooks("connection log", engine.Hooks{Happened: l.logConnection})
}

func (l *Loggers) logConnection(ev engine.ClientEvent) {
	if !l.logsConnections.Load() || ev.Kind != engine.ClientCame && ev.Kind != engine.ClientLeft {
		return
	}
	clientID := fmt.Sprintf("%.128s", ev.Client.ClientID)
	suppressed, ok := l.connections.AllowAt(clientID, time.Now(), connectionLogPerClient, connectionLogTotal, connectionLogInterval)
	if !ok {
		return
	}
	message, attrs := "client connected", []any{"peer", ev.Peer, "clientid", clientID, "username", fmt.Sprintf("%.128s", ev.Client.Username)}
	if ev.Kind == engine.ClientLeft {
		message, attrs = "client disconnected", append(attrs, "reason", ev.Reason)
	}
	l.Always.Info(message, append(attrs, loglimit.Key, suppressed)...)
}
