package backend

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// redirector answers each request with the next location, and then with 200. It opens no connection.
type redirector struct {
	status    int
	locations []string
	requests  []*http.Request
}

func (s *redirector) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(""))}
	if n := len(s.requests); n < len(s.locations) {
		response.StatusCode = s.status
		response.Header.Set("Location", s.locations[n])
	}
	s.requests = append(s.requests, r)
	return response, nil
}

func TestRedirects(t *testing.T) {
	const failed = 0
	for name, tt := range map[string]struct {
		status       int
		from         string
		to           []string
		want, public int // the final status under Follow and under FollowPublic
	}{
		"301":                   {301, "http://a.test", []string{"/login"}, 301, 200},
		"302":                   {302, "http://a.test", []string{"/login"}, 302, 200},
		"303":                   {303, "http://a.test", []string{"/login"}, 303, 200},
		"307":                   {307, "http://a.test", []string{"/new"}, 200, 200},
		"308 with default port": {308, "http://a.test", []string{"http://A.test:80/new"}, 200, 200},
		"to HTTPS":              {308, "http://a.test:8080", []string{"https://a.test:8443/"}, 200, 200},
		"other host":            {307, "http://a.test", []string{"http://b.test/"}, failed, 200},
		"other host with HTTPS": {307, "http://a.test", []string{"https://b.test/"}, failed, 200},
		"subdomain":             {307, "http://a.test", []string{"http://x.a.test/"}, failed, 200},
		"other port":            {307, "http://a.test", []string{"http://a.test:81/"}, failed, 200},
		"to HTTP":               {307, "https://a.test", []string{"http://a.test:443/"}, failed, failed},
		"to HTTPS and back":     {307, "http://a.test", []string{"https://a.test/", "http://a.test/"}, failed, failed},
		"loop":                  {307, "http://a.test", strings.Fields("/1 /2 /3 /4 /5 /6"), failed, failed},
	} {
		t.Run(name, func(t *testing.T) {
			for i, policy := range []func(*http.Request, []*http.Request) error{Follow, FollowPublic} {
				server := &redirector{status: tt.status, locations: tt.to}
				got := failed
				if response, err := (&http.Client{Transport: server, CheckRedirect: policy}).Get(tt.from + "/?key=hidden"); err == nil {
					got = response.StatusCode
					response.Body.Close()
				}
				if want := []int{tt.want, tt.public}[i]; got != want {
					t.Errorf("policy %d: got status %d, want %d", i, got, want)
				}
				for _, r := range server.requests {
					if r.Referer() != "" {
						t.Errorf("policy %d: %s got the Referer %s", i, r.URL, r.Referer())
					}
				}
			}
		})
	}
}
