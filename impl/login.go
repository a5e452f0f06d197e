package impl

import (
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
)

// bearer returns the login token of a request. A bearer token that is not in Lacewing's format is ignored, like any
// unsupported authentication scheme.
func bearer(r *http.Request) (string, bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	return token, strings.EqualFold(scheme, "Bearer") && admin.IsToken(token)
}

// serveLacewing serves the Lacewing API to callers that may use v3 on this listener. The login endpoint needs no
// credentials on listeners that accept admin users.
func (s *Server) serveLacewing(k Kind, w http.ResponseWriter, r *http.Request) {
	users := k == Dashboard || k == API && s.o.OneListener()
	login := strings.TrimPrefix(r.URL.Path, lacewing.Path) == "/login"
	if login && !users && k != Control {
		lacewing.Fail(w, http.StatusNotFound, "admin users log in on the dashboard listener")
		return
	}
	if login && r.Method == http.MethodPost {
		if s.rejectIfThrottled(w, r, nil) {
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxOpenBody)
		a := &statusRecorder{ResponseWriter: w}
		s.o.Lacewing.ServeHTTP(a, r)
		if a.status == http.StatusUnauthorized {
			s.loginFailed(r)
		}
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	switch {
	case k == Control:
	case k == Dashboard, login, users && s.isUser(r):
		if !s.authenticateUser(w, r, nil) {
			return
		}
	case !s.authenticateAPIKey(w, r, nil):
		return
	}
	c := lacewing.Caller{}
	if token, ok := bearer(r); ok {
		c.Token, _ = s.o.Admin.CheckToken(r.Context(), token)
	} else if name, _, ok := r.BasicAuth(); ok {
		c.Token = admin.Token{User: name}
	}
	s.o.Lacewing.ServeHTTP(w, r.WithContext(lacewing.WithCaller(r.Context(), c)))
}

// isUser reports whether a request carries a login token or an admin user's name. It tells admin users from API keys
// when both share one listener.
func (s *Server) isUser(r *http.Request) bool {
	if _, ok := bearer(r); ok {
		return true
	}
	name, _, _ := r.BasicAuth()
	_, found, _ := s.o.Admin.User(r.Context(), name)
	return found
}
