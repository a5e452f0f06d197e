package checklist

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

func TestEveryWarningHasASecurityItem(t *testing.T) {
	for _, kind := range risk.All {
		if !slices.ContainsFunc(listItems(), func(item checklistItem) bool { return item.id == kind.Item && item.group == "security" }) {
			t.Errorf("there is no item %q for the warning %q", kind.Item, kind.Warning)
		}
	}
}
