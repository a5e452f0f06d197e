package raftstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

func TestSuccessorHasAnotherVersion(t *testing.T) {
	s, versions := &state{}, map[uint32]bool{}
	for range 3 {
		s.clock++
		s.putCredential(&putCredential{Cred: Credential{Kind: "user", ID: "pump", Hash: "00", Scram: &Scram{Iterations: 1}}, Max: 1, Revocation: RevokeLogins})
		c, _ := s.credential("user", "pump")
		versions[c.Version] = true
		s.deleteCredential("user", "pump")
	}
	if len(versions) != 3 {
		t.Errorf("got the versions %v, want three", versions)
	}
}

func TestIsRetired(t *testing.T) {
	deletedAt, s := time.Unix(1e9, 0), &state{}
	for _, id := range []string{"gone", "enrolled"} {
		s.retired.put(retiredUser{"user", id, deletedAt.UnixNano()})
	}
	s.storeCredential(Credential{Kind: "user", ID: "enrolled"})
	for name, c := range map[string]struct {
		id             string
		connected, now time.Duration // since the deletion
		want           bool
	}{
		"connected before": {"gone", -time.Hour, time.Hour, true},
		"another login":    {"gone", time.Hour, 2 * time.Hour, false},
		"long ago":         {"gone", -time.Hour, retiredLifetime, false},
		"a successor":      {"enrolled", time.Second, time.Hour, false},
		"never deleted":    {"other", -time.Hour, time.Hour, false},
	} {
		if got := (View{s: s}).IsRetired("user", c.id, deletedAt.Add(c.connected), deletedAt.Add(c.now)); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestOldestRetiredUserIsForgotten(t *testing.T) {
	var table retiredTable
	for i := range maxRetired + 1 {
		table.put(retiredUser{"user", fmt.Sprint(i), int64(i)})
	}
	if _, hasOldest := tree.Get(table.byName, pairKey("user", "0")); hasOldest || tree.Len(table.byName) != maxRetired || tree.Len(table.byTime) != maxRetired {
		t.Errorf("got %d and %d rows, and the oldest one: %t", tree.Len(table.byName), tree.Len(table.byTime), hasOldest)
	}
}

func TestListOfADeletedUserStaysUntilItsSecondStep(t *testing.T) {
	s, rules := &state{}, []AccessRule{{Permission: "allow", Action: "all", Topic: "a"}}
	ids := []string{"deleted", "replaced", "no user"}
	for _, id := range ids {
		s.lists.put(&AccessList{Username: id, Rules: rules})
	}
	s.storeCredential(Credential{Kind: "user", ID: "deleted"})
	s.storeCredential(Credential{Kind: "user", ID: "replaced"})
	s.deleteDeviceUsers(&deleteDeviceUsers{Kind: "user", IDs: ids, Lists: true, DefersLists: true})
	if !(View{s: s}).AccessList("deleted").Confines() {
		t.Error("the list has ended before its clients were disconnected")
	}
	s.lists.edit(&editLists{Lists: []*AccessList{{Username: "replaced", Rules: rules}}, MaxRules: 1})
	s.deleteDeviceUsers(&deleteDeviceUsers{Kind: "user", IDs: ids, OnlyOrphans: true})
	for _, id := range ids {
		if exists := (View{s: s}).AccessList(id) != nil; exists != (id != "deleted") {
			t.Errorf("the list of %q exists: %t", id, exists)
		}
	}
}
