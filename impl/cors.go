package impl

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

const allowedOriginsKey = "management.allowed_origins"

// allowsOrigin reports whether a request comes from a page of a configured origin, or of the node's other listener. Swagger UI calls the
// listener that accepts the user's credentials. A container may not publish that port, so its pages are not trusted with a password that
// the browser remembers.
func (s *Server) allowsOrigin(k Kind, r *http.Request) bool {
	page := r.Header.Get("Origin")
	isListed := func(entry string) bool { return config.WebOrigin(entry) == page }
	if page == "" {
		return false
	}
	return slices.ContainsFunc(s.o.Config().List(allowedOriginsKey), isListed) || page == s.otherOrigin(k, r) && !isForgeable(r)
}

// applyCORS lets a browser show the response to a page of an allowed origin. It reports whether the request was that
// page's preflight, which has no credentials and is answered here.
//
// Access-Control-Allow-Credentials is never set, so a page cannot read responses with a password that the browser remembers.
func (s *Server) applyCORS(k Kind, w http.ResponseWriter, r *http.Request) (answered bool) {
	h, isAllowed := w.Header(), s.allowsOrigin(k, r)
	if isAllowed || len(s.o.Config().List(allowedOriginsKey)) > 0 {
		h.Add("Vary", "Origin")
	}
	if !isAllowed {
		return false
	}
	h.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		h.Set("Access-Control-Expose-Headers", "*")
		return false
	}
	h.Set("Access-Control-Allow-Methods", "GET, POST, PUT, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers", "Authorization, *") // the wildcard does not include Authorization
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}

// crossOrigin has no trusted origins of its own, because it cannot forget one when the setting changes.
var crossOrigin http.CrossOriginProtection

// rejectCrossOrigin rejects a change from a page whose origin is not allowed, and reports whether it did. A browser adds a
// password that it remembers to the forms of any page.
func (s *Server) rejectCrossOrigin(k Kind, api *restAPI, w http.ResponseWriter, r *http.Request) bool {
	page := r.Header.Get("Origin")
	if crossOrigin.Check(r) == nil || s.allowsOrigin(k, r) {
		return false
	}
	// Over plain HTTP, a browser sends no Sec-Fetch-Site. The check then relies on Host, which many proxies replace.
	if r.Header.Get("Sec-Fetch-Site") == "" && !isForgeable(r) {
		return false
	}
	if suppressed, ok := s.originRefused.Allow(time.Minute); ok {
		s.log.Warn("request from another origin rejected", "origin", audit.Truncate(page, maxAuditName), "key", allowedOriginsKey, loglimit.Key, suppressed)
	}
	api.format.reject(w, r, http.StatusForbidden, "a page on another origin may not make changes: add its origin to "+allowedOriginsKey)
	return true
}

// isForgeable reports whether a page on another origin could send a request without a preflight, and gain rights with it. Those
// come from a password that the browser remembers, or from the browser's address.
func isForgeable(r *http.Request) bool {
	hasToken := strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ")
	hasOwnHeader := hasToken || r.Header.Get("X-Requested-With") != "" || r.Header.Get("Content-Type") == "application/json"
	if r.Method != http.MethodPost || hasOwnHeader {
		return false
	}
	_, _, hasPassword := r.BasicAuth()
	return hasPassword || !forwarded.IsProxied(r)
}
