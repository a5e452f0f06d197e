package acl

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Nodes store the digest and compare it with each other. Its input is quoted by strconv, so it must not change with Go.
func TestDigestIsStable(t *testing.T) {
	rules, err := Parse("", strings.NewReader("{deny,{user,\"ü中😀\u00a0\\\"<\"},publish,[\"a\"]}."))
	testkit.Must(t, err)
	if got, want := rules.Digest(), "d00b29256df772ed"; got != want {
		t.Errorf("got %s for %v, want %s", got, rules.Sources(), want)
	}
}
