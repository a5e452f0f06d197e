package webhook

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The queue stores the digest. If package url changed its input, queued events would become dead letters.
func TestDigestOfAURLIsStable(t *testing.T) {
	for text, input := range map[string]string{
		"HTTP://Example.com":                        "http://Example.com/",
		"https://u:p@[::1]:443/a%2fb/../c?x=%41+#f": "https://[::1]:443/a%2fb/../c?x=%41+",
		"http://h/ü b|?":                            "http://h/%C3%BC%20b%7C?",
	} {
		u, err := url.Parse(text)
		testkit.Must(t, err)
		if got, want := digestOf(u), fmt.Sprintf("%.16x", sha256.Sum256([]byte(input))); got != want {
			t.Errorf("%s: the digest is not that of %s", text, input)
		}
	}
}
