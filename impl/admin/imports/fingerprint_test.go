package imports

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Receipts store the fingerprint. If fmt or a new field changed its input, an imported list would look edited.
func TestFingerprintOfAListIsStable(t *testing.T) {
	list := &raftstore.AccessList{Rules: []raftstore.AccessRule{{Permission: "allow", Action: "all", Topic: "ü😀\u00a0\"/#"}}}
	if input := `[{"allow" "all" "ü😀\u00a0\"/#"}]`; listMark(list) != fingerprintOf([]byte(input)) {
		t.Errorf("the fingerprint of %v is not that of %s", list.Rules, input)
	}
}
