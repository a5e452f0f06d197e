package impl

import (
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// applyCORS lets a browser show the response to a page of an allowed origin. It reports whether the request was that
// page's preflight, which has no credentials and is answered here.
//
// Access-Control-Allow-Credentials is never set, so a page cannot read responses with a password that the browser remembers.
func (s *Server) applyCORS(w http.ResponseWriter, r *http.Request) (answered bool) {
	allowed := s.o.Config().List("management.allowed_origins")
	if len(allowed) == 0 {
		return false
	}
	h := w.Header()
	h.Add("Vary", "Origin")
	page := r.Header.Get("Origin")
	if page == "" || !slices.ContainsFunc(allowed, func(entry string) bool { return config.WebOrigin(entry) == page }) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", page)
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
