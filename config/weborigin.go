package config

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
)

// WebOrigin returns a URL as a browser writes it in the header Origin, or "" if it is not just a scheme, a host and a port.
func WebOrigin(text string) string {
	text = strings.TrimSuffix(strings.ToLower(text), "/")
	neverMatches := strings.ContainsFunc(text, func(r rune) bool { return r == '*' || r > unicode.MaxASCII })
	u, err := url.Parse(text)
	if err != nil || neverMatches || u.Hostname() == "" || text != u.Scheme+"://"+u.Host {
		return ""
	}
	switch u.Scheme {
	case "http":
		return strings.TrimSuffix(text, ":80")
	case "https":
		return strings.TrimSuffix(text, ":443")
	}
	return text
}

// checkWebOrigins allows no wildcard, because any web page could then use the rights of localhost through a local browser.
func checkWebOrigins(list string) error {
	for _, entry := range splitList(list) {
		if WebOrigin(entry) == "" {
			return fmt.Errorf("contains %q, which is not an origin such as https://app.example.com:8443, without a path or wildcard", entry)
		}
	}
	return nil
}
