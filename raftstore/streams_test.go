package raftstore

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestStreams(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	ctx, empty := t.Context(), s.View()
	plant := Stream{Name: "plant", Filters: []string{"sensors/#"}, MaxAge: "7d", MaxSize: "1GB"}
	var withNone, withPlant bytes.Buffer
	testkit.Must(t, s.Backup(&withNone))
	testkit.Must(t, s.PutStream(ctx, empty, plant))
	if err := s.PutStream(ctx, empty, Stream{Name: "overlapping", Filters: []string{"#"}}); !errors.Is(err, ErrStreamsChanged) {
		t.Errorf("a change that was checked against an older table: got %v", err)
	}
	if !s.HasOwn() {
		t.Error("a join would discard the stream without asking")
	}
	testkit.Must(t, s.Backup(&withPlant))

	testkit.Must(t, s.Restore(&withNone))
	if got := s.View().Streams(); len(got) > 0 {
		t.Errorf("after restoring no streams: got %v", got)
	}
	beforeRestore := s.View()
	testkit.Must(t, s.Restore(&withPlant))
	if err := s.DeleteStream(ctx, beforeRestore, "plant"); !errors.Is(err, ErrStreamsChanged) {
		t.Errorf("a change that was checked before the restore: got %v", err)
	}
	if got := s.View().Streams(); !reflect.DeepEqual(got, []Stream{plant}) {
		t.Errorf("restored %v", got)
	}
	testkit.Must(t, s.DeleteStream(ctx, s.View(), "plant"))
	if _, exists := s.View().Stream("plant"); exists {
		t.Error("the stream was not deleted")
	}
}
