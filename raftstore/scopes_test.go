package raftstore

import (
	"bytes"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestScopedKeysSurviveARestore(t *testing.T) {
	s, ctx := open(t, Options{}), t.Context()
	key := Application{ID: "fleet", Roles: []string{"backend"}, Topics: []string{"cp/#"}}
	_, err := s.CreateApplication(ctx, key, "")
	testkit.Must(t, err)
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	testkit.Must(t, s.DeleteApplication(ctx, key.ID))
	testkit.Must(t, s.Restore(&backup))
	if got, _ := s.View().Application(key.ID); got.Role != scopedRole || !slices.Equal(got.Roles, key.Roles) || !slices.Equal(got.Topics, key.Topics) {
		t.Errorf("got %+v after the restore", got)
	}
}
