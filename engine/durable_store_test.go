package engine

import (
	"testing"
)

// The literals are what released nodes have stored, so a change of a writer together with its reader fails too.
func TestMarksKeepTheirStoredForm(t *testing.T) {
	for stored, proof := range map[string]ownerProof{"plant": noProof, "plant.verified": verifiedName, "plant.user": verifiedUser} {
		if got := joinProof("plant", proof); got != stored {
			t.Errorf("zone with proof %d: got %q, want %q", proof, got, stored)
		}
		if zone, got := cutProof(stored); zone != "plant" || got != proof {
			t.Errorf("stored zone %q: got %q with proof %d, want plant with proof %d", stored, zone, got, proof)
		}
	}
	for stored, state := range map[string]standing{"a/b": subActive, "a/b\U0010FFFF#": subSuspended, "a/b\U0010FFFF+": subProvisional} {
		plain := StoredSubscription{Owed: true, Given: "a/b"}
		x := plain
		if x.markStanding(state); x.Given != stored {
			t.Errorf("subscription with standing %d: got %q, want %q", state, x.Given, stored)
		}
		if cut, got := x.cutStanding(); *cut != plain || got != state {
			t.Errorf("stored position %q: got %+v with standing %d, want %+v with standing %d", stored, *cut, got, plain, state)
		}
	}
	const year, storedYear = 31_536_000, 31_536_007
	if got := markOpenEnded(365); got != storedYear || !isOpenEnded(got) || reportedExpiry(got) != year || isOpenEnded(firmExpiry(got)) {
		t.Errorf("an open-ended year: got %d, reported as %d; want %d, reported as %d", got, reportedExpiry(got), storedYear, year)
	}
	if x, want := newTemporaryRecord("plant", 32, 1), LinkPrefix+"receipt/temporary/32/"; x.ClientID != want || x.temporaryWindow() != 32 {
		t.Errorf("temporary session: got %q with the window %d, want %q with the window 32", x.ClientID, x.temporaryWindow(), want)
	}
	if x := (StoredSession{Expiry: 1, ExpireAt: 86_400e9, Will: &StoredWill{}}); !x.isWillCarrier() {
		t.Errorf("%+v is not read as a will carrier", x)
	}
}
