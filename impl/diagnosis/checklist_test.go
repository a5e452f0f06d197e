package diagnosis

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

func TestEveryWarningHasASecurityItem(t *testing.T) {
	for _, kind := range risk.All {
		if !slices.ContainsFunc(checklistItems(), func(item checklistItem) bool { return item.id == kind.Item && item.group == "security" }) {
			t.Errorf("there is no item %q for the warning %q", kind.Item, kind.Warning)
		}
	}
}

// Release 0.7.0 answers these IDs with checks that pass unsafe setups.
func TestWeakerChecksOfOlderNodesAreNotRequested(t *testing.T) {
	ids, err := selectItems(nil)
	for _, old := range []string{"anonymous", "known_credentials", "topics", "client_ids", "certificates", "cookie"} {
		if err != nil || slices.Contains(ids, old) {
			t.Errorf("got %v, %v, want no %s", ids, err, old)
		}
	}
}
