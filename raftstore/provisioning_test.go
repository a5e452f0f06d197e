package raftstore

import (
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The service checks a file before its import, but a user can be promoted between that check and the write.
func TestImportCannotReplaceASuperuser(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.PutDeviceUser(t.Context(), Credential{Kind: "k", ID: "root", Hash: "old", Superuser: true}, Always, ""))
	batch := []Credential{{Kind: "k", ID: "pump", Hash: "new"}, {Kind: "k", ID: "root", Hash: "new"}}
	err := s.PutCredentials(WithoutSuperusers(t.Context()), batch, ReplaceExisting)
	if all, _ := s.View().Credentials("k", 0, -1); !errors.Is(err, ErrSuperuser) || len(all) != 1 || all[0].Hash != "old" {
		t.Errorf("got %v and %d users", err, len(all))
	}
}
