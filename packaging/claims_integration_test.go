//go:build integration

package packaging

import (
	"strings"
	"testing"
)

func TestChartAcceptsAnyClaimName(t *testing.T) {
	manifest := strings.Join(strings.Fields(string(read(t, render(t, "mq", `
config:
  auth.jwt.verify_claims.aud: mqtt
  auth.jwt.verify_claims.clientId: "%c"
  auth.jwt.verify_claims.https://example.com/$user: "%u"
secretConfig:
  auth.jwt.verify_claims.realm:id: {name: realm, key: id}
`)))), " ")
	for _, want := range []string{
		"LACEWING_AUTH__JWT__VERIFY_CLAIMS__AUD value: mqtt",
		"LACEWING_AUTH__JWT__CLAIM__1001__NAME value: clientId",
		"LACEWING_AUTH__JWT__CLAIM__1001__VALUE value: '%c'",
		"LACEWING_AUTH__JWT__CLAIM__1002__NAME value: https://example.com/$$user",
		"LACEWING_AUTH__JWT__CLAIM__1003__NAME value: realm:id",
		"LACEWING_AUTH__JWT__CLAIM__1003__VALUE valueFrom: secretKeyRef: key: id name: realm",
	} {
		if !strings.Contains(manifest, want) {
			t.Errorf("the manifest lacks %q", want)
		}
	}
	if n := strings.Count(manifest, "VERIFY_CLAIMS"); n != 1 {
		t.Errorf("got %d variables that name a claim, want 1", n)
	}
}
