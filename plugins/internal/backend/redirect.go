package backend

import (
	"errors"
	"net/http"
)

// Follow decides about a redirect of what a plugin sends: http.Client.CheckRedirect. One that turns a request with a body
// into a question is not followed: the page that it leads to says yes to everybody, and nothing about what was sent.
func Follow(r *http.Request, via []*http.Request) error {
	switch {
	case r.Method != via[0].Method:
		return http.ErrUseLastResponse
	case via[0].URL.Scheme == "https" && r.URL.Scheme != "https":
		return errors.New("redirected to an address without TLS")
	case len(via) > 5:
		return errors.New("redirected too often")
	}
	return nil
}
