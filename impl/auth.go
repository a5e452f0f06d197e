package impl

import (
	"errors"
	"math"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
)

// origin is the address that decides whether a request has the rights of this machine. A request
// that a reverse proxy has marked as forwarded has none, whatever address it names, so these
// headers can only take rights away.
func origin(r *http.Request) netip.Addr {
	if forwarded.IsProxied(r) || showsUnmarkedProxy(r) {
		return netip.Addr{}
	}
	return forwarded.Caller(r)
}

// passwordOrigin is origin for the default password. A TCP forwarder adds no header, but its clients name another host.
func (s *Server) passwordOrigin(r *http.Request) netip.Addr {
	page, hasPage := r.Header["Origin"]
	namesLocalHost := isLocalURL("//"+r.Host) && (!hasPage || isLocalURL(page[0]))
	caller := origin(r)
	if caller.IsLoopback() && !namesLocalHost && !s.o.Config().HasOriginalDefaults() {
		return netip.Addr{}
	}
	return caller
}

func isLocalURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (strings.EqualFold(u.Hostname(), "localhost") || net.ParseIP(u.Hostname()).IsLoopback())
}

// showsUnmarkedProxy reports whether a request has the signs of a proxy that sets no X-Forwarded-For. Such a proxy often uses
// HTTP/1.0, as nginx does by default, or sends a Host that differs from the origin of the console's page.
func showsUnmarkedProxy(r *http.Request) bool {
	_, pageHost, hasOrigin := strings.Cut(r.Header.Get("Origin"), "://")
	site := r.Header.Get("Sec-Fetch-Site")
	mayBeOwnPage := hasOrigin && (site == "" || site == "same-origin")
	return !r.ProtoAtLeast(1, 1) || (mayBeOwnPage && pageHost != r.Host)
}

// bearer returns the login token of a request. A bearer token that is not in Lacewing's format is ignored, like any
// unsupported authentication scheme.
func bearer(r *http.Request) (string, bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	return token, strings.EqualFold(scheme, "Bearer") && accounts.IsToken(token)
}

// anonymous is the caller of an operation that needs no credentials.
var anonymous = caller.Actor{Kind: caller.Anonymous}

// ControlPeer precedes the name of the operating system user in the remote address of a connection to the control
// socket.
const ControlPeer = "user:"

// controlActor returns the caller on the control socket, who can read the data directory anyway and so is an admin.
func controlActor(r *http.Request) caller.Actor {
	name, known := strings.CutPrefix(r.RemoteAddr, ControlPeer)
	if !known || name == "" {
		name = "ctl"
	}
	return caller.Actor{Kind: caller.Control, Name: name, Role: caller.Admin}
}

// from adds the request's address to its caller.
func from(r *http.Request, a caller.Actor) caller.Actor {
	if address := forwarded.Caller(r); address.IsValid() {
		a.Address = address.String()
	}
	return a
}

// credentials are what a caller must present for an operation that is not open.
type credentials uint8

const (
	notServed credentials = iota // the listener does not serve the operation to anybody
	adminUser                    // a username and password, or a login token
	apiKey
	anyAccount // an API key or an admin user
	userOrKey  // like anyAccount, but an admin user's name is never tried as an API key
)

// acceptedHeader names the required credentials in a 401 response, whose body EMQ's APIs prescribe.
const acceptedHeader = "X-Accepted-Credentials"

// describe says what to send. It does not depend on what was sent, and so reveals nothing about that.
func (c credentials) describe() string {
	switch c {
	case adminUser:
		return "an admin user's name and password, or a login token"
	case apiKey:
		return "an API key's ID and secret (to create one, run: lacewing ctl apikeys add)"
	}
	return "an API key's ID and secret, an admin user's name and password, or a login token"
}

// withAccepted adds the required credentials to the message of a 401 response.
func withAccepted(w http.ResponseWriter, message string) string {
	return message + "; on this listener, this API takes " + w.Header().Get(acceptedHeader)
}

// authenticate identifies the caller: on the control socket without credentials, and elsewhere by the required ones.
// If it fails, it writes the error response.
func (s *Server) authenticate(k Kind, required credentials, w http.ResponseWriter, r *http.Request, api *restAPI, op *operation) (caller.Actor, bool) {
	w.Header().Set(acceptedHeader, required.describe()+s.describeOtherListener(k, required, api, op))
	a, ok := s.identify(k, required, w, r, api)
	if ok {
		w.Header().Del(acceptedHeader)
	}
	return a, ok
}

func (s *Server) identify(k Kind, required credentials, w http.ResponseWriter, r *http.Request, api *restAPI) (caller.Actor, bool) {
	switch {
	case k == Control:
		return controlActor(r), true
	case required == anyAccount:
		if a, ok := s.apiKeyOf(r); ok {
			return a, true
		}
		return s.authenticateUser(w, r, api)
	case required == adminUser, required == userOrKey && s.isUser(r):
		return s.authenticateUser(w, r, api)
	}
	return s.authenticateAPIKey(w, r, api)
}

// apiKeyOf returns the valid API key that a request has, for operations that also accept admin users. It records no failure.
func (s *Server) apiKeyOf(r *http.Request) (caller.Actor, bool) {
	id, secret, ok := r.BasicAuth()
	keys := s.o.Admin.Accounts
	if ok && accounts.IsUsableSecret(r.Context(), secret) && (keys.KnownApp(id, secret) || !keys.KnownUser(r.Context(), id, secret) && s.failed.wait(forwarded.Caller(r), time.Now()) == 0 && keys.CheckApp(id, secret)) {
		return from(r, keys.AppActor(id)), true
	}
	return anonymous, false
}

// reauthenticate returns the caller of a running request as it is now. It has no role if its credentials have become
// invalid.
func (s *Server) reauthenticate(r *http.Request, was caller.Actor) caller.Actor {
	name, password, _ := r.BasicAuth()
	if token, ok := bearer(r); ok {
		if t, good := s.o.Admin.Accounts.CheckToken(r.Context(), token); good {
			return s.o.Admin.Accounts.TokenActor(t)
		}
	} else if was.Kind == caller.APIKey && s.o.Admin.Accounts.CheckApp(name, password) {
		return s.o.Admin.Accounts.AppActor(name)
	} else if was.Kind == caller.User && s.o.Admin.Accounts.CheckUser(r.Context(), name, password) == nil {
		return s.o.Admin.Accounts.UserActor(name)
	}
	return anonymous
}

// authenticateUser returns the admin user whose credentials the request has. If there is none, it writes the error
// response.
func (s *Server) authenticateUser(w http.ResponseWriter, r *http.Request, api *restAPI) (caller.Actor, bool) {
	if token, ok := bearer(r); ok {
		if t, good := s.o.Admin.Accounts.CheckToken(r.Context(), token); good {
			if a := s.o.Admin.Accounts.TokenActor(t); a.Role != "" { // the groups of a single sign-on may have lost their role
				return from(r, a), true
			}
		}
		s.auditFailedLogin(r, accounts.ClaimedUser(token), "the login token is invalid, has expired or was revoked")
		w.Header().Set("WWW-Authenticate", "Bearer") // with Basic, a browser would show its own password prompt
		s.formatOf(api).reject(w, r, http.StatusUnauthorized, "the login has expired or was revoked: log in again")
		return anonymous, false
	}
	name, password, ok := r.BasicAuth()
	if !ok {
		s.unauthorized(w, r, api, "")
		return anonymous, false
	}
	if s.o.Admin.Accounts.KnownUser(r.Context(), name, password) {
		return from(r, s.o.Admin.Accounts.UserActor(name)), true
	}
	if s.rejectIfThrottled(w, r, api) {
		s.auditFailedLogin(r, name, throttled)
		return anonymous, false
	}
	err := s.o.Admin.Accounts.CheckUser(r.Context(), name, password)
	if err == nil {
		return from(r, s.o.Admin.Accounts.UserActor(name)), true
	}
	s.auditFailedLogin(r, name, errorText(err))
	switch admin.KindOf(err) {
	case admin.LoginUnknown, admin.LoginWrong:
		s.loginFailed(r)
		s.rejectCredentials(w, r, api)
	case admin.LoginLocal:
		e, _ := errors.AsType[*admin.Error](err)
		s.unauthorized(w, r, api, e.Message)
	default:
		s.refuse(w, api, err)
	}
	return anonymous, false
}

// throttled is the reason in the audit log for credentials that were not checked.
const throttled = "too many failed logins from this address"

// authenticateAPIKey returns the valid API key that the request has. If there is none, it writes the error response.
func (s *Server) authenticateAPIKey(w http.ResponseWriter, r *http.Request, api *restAPI) (caller.Actor, bool) {
	id, secret, ok := r.BasicAuth()
	switch {
	case !ok:
		s.unauthorized(w, r, api, "")
	case !accounts.IsUsableSecret(r.Context(), secret):
		const reason = "a secret that is the path of a file is only accepted from localhost; create a new API key (lacewing ctl apikeys add)"
		s.auditFailedLogin(r, id, reason)
		s.unauthorized(w, r, api, reason)
	case s.o.Admin.Accounts.KnownApp(id, secret):
		return from(r, s.o.Admin.Accounts.AppActor(id)), true
	case s.rejectIfThrottled(w, r, api):
		s.auditFailedLogin(r, id, throttled)
	case s.o.Admin.Accounts.CheckApp(id, secret):
		return from(r, s.o.Admin.Accounts.AppActor(id)), true
	default:
		s.auditFailedLogin(r, id, "the API key is unknown, disabled or expired, or its secret is wrong")
		s.loginFailed(r)
		s.rejectCredentials(w, r, api)
	}
	return anonymous, false
}

// rejectCredentials responds to credentials that this node does not accept. Until the node's metadata has caught up
// with the cluster, the credentials may be valid but unknown here, so the client is told to retry instead.
func (s *Server) rejectCredentials(w http.ResponseWriter, r *http.Request, api *restAPI) {
	if s.caughtUp.Load() && !isUnconfirmed(w) {
		s.unauthorized(w, r, api, "")
		return
	}
	s.refuse(w, api, &admin.Error{Kind: admin.Retryable, Message: admin.NoLeaderMessage})
}

// rejectIfThrottled rejects a request from an address with too many failed logins, and reports whether it did.
func (s *Server) rejectIfThrottled(w http.ResponseWriter, r *http.Request, api *restAPI) bool {
	wait := s.failed.wait(forwarded.Caller(r), time.Now())
	if wait <= 0 {
		return false
	}
	s.counts.limited.Add(1)
	if !s.caughtUp.Load() { // the failed credentials may be valid; see rejectCredentials
		s.rejectCredentials(w, r, api)
		return true
	}
	w.Header().Set("Retry-After", strconv.Itoa(max(1, int(math.Ceil(wait.Seconds())))))
	s.refuse(w, api, admin.Fail(admin.LoginLimited, throttled+": try again later"))
	return true
}

func (s *Server) loginFailed(r *http.Request) {
	s.counts.loginsFailed.Add(1)
	s.failed.failed(forwarded.Caller(r), time.Now())
}

// unauthorized writes a 401 response. A non-empty reason replaces the API's standard text.
func (s *Server) unauthorized(w http.ResponseWriter, r *http.Request, api *restAPI, reason string) {
	f := s.formatOf(api)
	if r.Header.Get("X-Requested-With") != "SwaggerUI" { // the browser would hide the response behind a password prompt
		w.Header().Set("WWW-Authenticate", `Basic Realm="`+f.realm+`"`)
	}
	f.reject(w, r, http.StatusUnauthorized, reason)
}
