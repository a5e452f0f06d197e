package backend

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

const maxRedirects = 5

// Follow is the http.Client.CheckRedirect of requests that carry secrets or data of clients. It
// follows only 307 and 308, which repeat the request, and only on the same host.
//
// Any other redirect is returned as the response: it typically leads to a sign-in page that
// answers 200 to everybody. A 307 or 308 that must not be followed is an error, so that the
// caller reports a failure and may retry.
func Follow(r *http.Request, via []*http.Request) error {
	if status := r.Response.StatusCode; status != http.StatusTemporaryRedirect && status != http.StatusPermanentRedirect {
		return http.ErrUseLastResponse
	}
	if err := FollowPublic(r, via); err != nil {
		return err
	}
	if !sameHost(via[len(via)-1].URL, r.URL) {
		return fmt.Errorf("redirect to another host (%s) is not followed: configure the final URL", r.URL.Host)
	}
	return nil
}

// FollowPublic is the http.Client.CheckRedirect of requests for a public document, such as a key
// set, that have no secret header or body. It follows redirects to any host, but never from HTTPS
// to HTTP.
func FollowPublic(r *http.Request, via []*http.Request) error {
	r.Header.Del("Referer") // it repeats the query of the previous URL, which may hold a secret
	switch {
	case via[len(via)-1].URL.Scheme == "https" && r.URL.Scheme != "https":
		return errors.New("redirect from HTTPS to HTTP is not followed")
	case len(via) > maxRedirects:
		return errors.New("too many redirects")
	}
	return nil
}

// sameHost reports whether two URLs have the same host name and port. The port may differ in a
// redirect from HTTP to HTTPS.
func sameHost(from, to *url.URL) bool {
	return strings.EqualFold(from.Hostname(), to.Hostname()) && (from.Scheme == "http" && to.Scheme == "https" || Port(from) == Port(to))
}

// Port returns the port of an HTTP or HTTPS URL, or the default port of its scheme.
func Port(u *url.URL) string {
	if u.Scheme == "https" {
		return cmp.Or(u.Port(), "443")
	}
	return cmp.Or(u.Port(), "80")
}

// PublicURL returns a URL without its credentials and query, for logs and alerts.
func PublicURL(u *url.URL) string {
	bare := *u
	bare.User, bare.RawQuery = nil, ""
	return bare.String()
}
