package rules

import (
	"bytes"
	"crypto/sha256"
	"testing"
)

// A backfill stores the digest. Its input is quoted by fmt, so it must not change with Go.
func TestDigestOfARuleIsStable(t *testing.T) {
	r := Rule{SQL: "SELECT 'ü😀\u00a0'\nFROM \"a\"", Actions: []Action{{Type: ActionSink, Sink: "db", Body: "${x}"}}}
	want := sha256.Sum256([]byte(`"SELECT 'ü😀\u00a0'\nFROM \"a\"" 0 false false false "db" "${x}"`))
	if got := r.digest(); !bytes.Equal(got, want[:12]) {
		t.Errorf("got %x, want %x", got, want[:12])
	}
}
