package impl

import (
	"errors"
	"math"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// remote returns the peer address of the connection, ignoring forwarding headers. A unix socket has no address.
func remote(r *http.Request) netip.Addr {
	ap, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap()
}

// origin is the address that decides whether a request has the rights of this machine. A request
// that a reverse proxy has marked as forwarded has none, whatever address it names, so these
// headers can only take rights away.
func origin(r *http.Request) netip.Addr {
	for _, name := range []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"} {
		if _, forwarded := r.Header[name]; forwarded {
			return netip.Addr{}
		}
	}
	return remote(r)
}

// authenticateUser reports whether the request has an admin user's credentials. If not, it writes the error response.
func (s *Server) authenticateUser(w http.ResponseWriter, r *http.Request, v *version) bool {
	if token, ok := bearer(r); ok {
		if _, good := s.o.Admin.CheckToken(r.Context(), token); good {
			return true
		}
		w.Header().Set("WWW-Authenticate", "Bearer") // with Basic, a browser would show its own password prompt
		writeText(w, http.StatusUnauthorized, "the login has expired or was revoked: log in again")
		return false
	}
	name, password, ok := r.BasicAuth()
	if !ok {
		s.unauthorized(w, v, "")
		return false
	}
	if s.o.Admin.KnownUser(r.Context(), name, password) {
		return true
	}
	if s.rejectIfThrottled(w, r, v) {
		return false
	}
	err := s.o.Admin.CheckUser(r.Context(), name, password)
	switch admin.KindOf(err) {
	case admin.LoginUnknown, admin.LoginWrong:
		s.loginFailed(r)
		s.rejectCredentials(w, v)
	case admin.LoginLocal:
		if suppressed, ok := s.defaultRefused.Allow(time.Minute); ok {
			s.log.Warn("default password rejected: it is only accepted from localhost", "peer", r.RemoteAddr, "suppressed", suppressed)
		}
		e, _ := errors.AsType[*admin.Error](err)
		s.unauthorized(w, v, e.Message)
	default:
		if err == nil {
			return true
		}
		s.refuse(w, v, err)
	}
	return false
}

// authenticateAPIKey reports whether the request has a valid API key. If not, it writes the error response.
func (s *Server) authenticateAPIKey(w http.ResponseWriter, r *http.Request, v *version) bool {
	id, secret, ok := r.BasicAuth()
	if !ok {
		s.unauthorized(w, v, "")
		return false
	}
	if s.o.Admin.KnownApp(id, secret) {
		return true
	}
	if s.rejectIfThrottled(w, r, v) {
		return false
	}
	if s.o.Admin.CheckApp(id, secret) {
		return true
	}
	s.loginFailed(r)
	s.rejectCredentials(w, v)
	return false
}

// rejectCredentials responds to credentials that this node does not accept. Until the node's metadata has caught up
// with the cluster, the credentials may be valid but unknown here, so the client is told to retry instead.
func (s *Server) rejectCredentials(w http.ResponseWriter, v *version) {
	if s.caughtUp.Load() {
		s.unauthorized(w, v, "")
		return
	}
	s.refuse(w, v, &admin.Error{Kind: admin.NoLeader, Message: admin.NoLeaderMessage})
}

// rejectIfThrottled rejects a request from an address with too many failed logins, and reports whether it did.
func (s *Server) rejectIfThrottled(w http.ResponseWriter, r *http.Request, v *version) bool {
	wait := s.failed.wait(remote(r), time.Now())
	if wait <= 0 {
		return false
	}
	s.counts.limited.Add(1)
	if !s.caughtUp.Load() { // the failed credentials may be valid; see rejectCredentials
		s.rejectCredentials(w, v)
		return true
	}
	w.Header().Set("Retry-After", strconv.Itoa(max(1, int(math.Ceil(wait.Seconds())))))
	s.refuse(w, v, fail(admin.LoginLimited))
	return true
}

func (s *Server) loginFailed(r *http.Request) {
	s.counts.loginsFailed.Add(1)
	s.failed.failed(remote(r), time.Now())
}

// unauthorized writes a 401 response. A non-empty reason replaces the API version's standard text.
func (s *Server) unauthorized(w http.ResponseWriter, v *version, reason string) {
	if v == nil {
		v = s.versions[len(s.versions)-1]
	}
	w.Header().Set("WWW-Authenticate", `Basic Realm="`+v.realm+`"`)
	text := v.unauthorized
	if reason != "" {
		text = reason
	}
	writeText(w, http.StatusUnauthorized, text)
}
