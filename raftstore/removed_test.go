package raftstore

import (
	"bytes"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBackupOfRemovedNodeHasItsPlugins(t *testing.T) {
	ctx, s := t.Context(), open(t, Options{})
	self := s.NodeID()
	testkit.Must(t, s.PutMember(ctx, Member{ID: self, Name: "n1@10.0.0.1", Address: "10.0.0.1:5370"}, true))
	testkit.Must(t, s.SetPluginState(ctx, self, "auth_http", true))
	testkit.Must(t, s.DropRow(ctx, self))
	if s.View().PluginStates(self)["auth_http"] {
		t.Fatal("the removal has not deleted the node's rows")
	}
	var backup bytes.Buffer
	testkit.Must(t, s.BackupAsMember(&backup))
	view, err := ViewBackup(&backup)
	testkit.Must(t, err)
	if !view.PluginStates(self)["auth_http"] {
		t.Error("the backup lacks the node's authentication plugin")
	}
	s.fsm.beforeRemoval.Store(nil) // as after a restart
	if s.BackupAsMember(&backup) == nil {
		t.Error("a backup without the node's rows succeeds")
	}
}
