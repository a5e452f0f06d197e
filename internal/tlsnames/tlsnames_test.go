package tlsnames

import (
	"strings"
	"testing"
)

func TestExpand(t *testing.T) {
	for text, want := range map[string]string{
		"client offered: [2f ff]":                               "client offered: TLS_RSA_WITH_AES_128_CBC_SHA, 0x00FF",
		"client offered only unsupported versions: [302 301]":   "client offered only unsupported versions: TLS 1.1, TLS 1.0",
		"client offered: [" + strings.Repeat("1 ", 1000) + "1]": "client offered: " + strings.Repeat("0x0001, ", 63) + "0x0001 and 937 more",
		"client offered: [2f x]":                                "client offered: [2f x]",
		"other: [2f]":                                           "other: [2f]",
	} {
		if got := Expand(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzExpand(f *testing.F) {
	f.Add("client offered: [2f ff]")
	f.Fuzz(func(t *testing.T, text string) {
		if got := Expand(text); got != text && !strings.Contains(text, "client offered") {
			t.Errorf("%q became %q", text, got)
		}
	})
}
