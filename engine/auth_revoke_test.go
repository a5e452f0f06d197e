package engine

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestRecheckLoginVisitsOnlySpellingsOfTheID(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) Decision {
		return Decision{Result: Allow, ExactClientID: r.ClientID == "pUMP"}
	}))
	for _, id := range []string{"Pump", "PUMP", "pump", "pUMP", "Valve"} {
		w.connect(packet.V5, id)
	}
	var checked []string
	w.e.SetLoginCheck(func(l Login) string {
		checked = append(checked, l.ClientID)
		return "banned"
	})
	w.e.RecheckLogin("PUMP")
	slices.Sort(checked)
	if want := []string{"PUMP", "Pump", "pump"}; !slices.Equal(slices.Compact(checked), want) {
		t.Errorf("checked %q, want %q", checked, want)
	}
	if index := w.e.revocation.spellings.byKey; len(index) != 1 {
		t.Errorf("the index has %v, want only the key of Valve", index)
	}
}
