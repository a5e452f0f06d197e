package impl

import (
	"context"
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// mqttPath is the path of MQTT over WebSocket on the dashboard listener.
const mqttPath = "/mqtt"

// tokenProtocol precedes a login token in the list of WebSocket subprotocols. That list is the only header that a browser lets a
// page set, and proxies would log a token in the URL.
const tokenProtocol = "lacewing.token."

// connectMQTT stands for mqttPath, which is in no OpenAPI document. The certificates, address filters and mountpoints of the MQTT
// listeners do not apply there, so it needs the role that may read and publish any message through the API.
var connectMQTT = &operation{id: "connect_mqtt", role: caller.Operator}

// serveMQTT admits the console's MQTT client for as long as its console login is valid. It accepts no password, because a browser
// would also send a remembered one on behalf of another site.
func (s *Server) serveMQTT(w http.ResponseWriter, r *http.Request) {
	ctx, end := context.WithCancel(context.WithoutCancel(r.Context()))
	r = r.Clone(ctx)
	c, ok := s.authorizeMQTT(w, r)
	if !ok {
		end()
		return
	}
	e := c.entry(r)
	e.Result = auditlog.OK
	s.o.Admin.Audit.Observe(e)
	go s.cancelWhenRevoked(c, r, end)
	s.o.MQTT(w, r, end)
}

// authorizeMQTT copies the token of a browser to the header Authorization, and checks it. If that fails, it writes the error response.
func (s *Server) authorizeMQTT(w http.ResponseWriter, r *http.Request) (c call, ok bool) {
	for offer := range strings.SplitSeq(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), ",") {
		if token, found := strings.CutPrefix(strings.TrimSpace(offer), tokenProtocol); found {
			r.Header.Set("Authorization", "Bearer "+token)
		}
	}
	if _, ok := bearer(r); !ok {
		w.Header().Set("WWW-Authenticate", "Bearer")
		writeText(w, http.StatusUnauthorized, "this path serves only the console's test client, and needs a console login; connect devices to a WebSocket listener\n")
		return c, false
	}
	if err := s.checkState(w, r, connectMQTT, s.o.Sync); err != nil {
		s.refuse(w, nil, err)
		return c, false
	}
	c.op = connectMQTT
	if c.actor, ok = s.authenticateUser(w, r, nil); !ok {
		return c, false
	}
	if _, reason := c.admit(); reason != "" {
		s.deny(c, w, r, reason)
		return c, false
	}
	return c, true
}
