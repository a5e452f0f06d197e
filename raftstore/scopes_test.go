package raftstore

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestScopedKeysNeedTheirLevel(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w := newWires()
		w.three(t)
		s, ctx := w.leader(t, nil), t.Context()
		setLevel := func(level int) {
			for _, m := range s.Members() {
				m.Level = level
				testkit.Must(t, s.PutMember(ctx, m, false))
			}
		}
		key := Application{ID: "fleet", Roles: []string{"backend"}, Topics: []string{"cp/#"}}
		setLevel(featurelevel.ScopedKeys)
		_, err := s.CreateApplication(ctx, key, "")
		testkit.Must(t, err)
		var backup bytes.Buffer
		testkit.Must(t, s.Backup(&backup))
		testkit.Must(t, s.DeleteApplication(ctx, key.ID))

		setLevel(featurelevel.ScopedKeys - 1)
		if _, err := s.CreateApplication(ctx, key, ""); !errors.Is(err, ErrOlderNode) {
			t.Errorf("create: got %v, want ErrOlderNode", err)
		}
		if err := s.Restore(bytes.NewReader(backup.Bytes())); !errors.Is(err, ErrOlderNode) {
			t.Errorf("restore: got %v, want ErrOlderNode", err)
		}

		setLevel(featurelevel.ScopedKeys)
		testkit.Must(t, s.Restore(&backup))
		if got, _ := s.View().Application(key.ID); got.Role != scopedRole || !slices.Equal(got.Roles, key.Roles) || !slices.Equal(got.Topics, key.Topics) {
			t.Errorf("got %+v after the restore", got)
		}
	})
}
