package raftstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRulesAndSinks(t *testing.T) {
	openStore := func() *Store {
		s, err := Open(Options{Dir: t.TempDir()})
		testkit.Must(t, err)
		t.Cleanup(func() { s.Close() })
		return s
	}
	s, ctx := openStore(), t.Context()
	if err := s.DeleteRule(ctx, "r"); !errors.Is(err, ErrNotFound) {
		t.Errorf("deleting before the first use: %v", err)
	}
	r := Rule{Name: "r", Definition: "{}", Sinks: []string{"db"}}
	for i, c := range []struct{ got, want error }{
		{s.PutRule(ctx, r, true), ErrNotFound},
		{s.PutSink(ctx, "db", []byte("hunter2"), true), nil},
		{s.PutSink(ctx, "db", []byte("other"), true), ErrExists},
		{s.PutRule(ctx, r, true), nil},
		{s.PutRule(ctx, r, true), ErrExists},
		{s.PutRule(ctx, r, false), nil},
		{s.DeleteSink(ctx, "db"), ErrSinkInUse},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("step %d: got %v, want %v", i, c.got, c.want)
		}
	}
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	if bytes.Contains(s.View().Sinks()[0].Sealed, []byte("hunter2")) {
		t.Error("the sink is not encrypted")
	}
	other := openStore() // it has another key
	testkit.Must(t, other.Restore(&backup))
	v := other.View()
	if definition, err := v.SinkDefinition(v.Sinks()[0]); string(definition) != "hunter2" || len(v.Rules()) != 1 {
		t.Errorf("restored %q, %v and %v", definition, err, v.Rules())
	}
	testkit.Must(t, errors.Join(other.DeleteRule(ctx, "r"), other.DeleteSink(ctx, "db")))

	testkit.Must(t, s.PutSchemaEntry(ctx, KindSchema, "x", "a schema"))
	testkit.Must(t, s.PutSchemaEntry(ctx, KindValidation, "x", "a validation"))
	backup.Reset()
	testkit.Must(t, s.Backup(&backup))
	testkit.Must(t, other.Restore(&backup))
	testkit.Must(t, other.DeleteSchemaEntry(ctx, KindValidation, "x"))
	v = other.View()
	if v.SchemaEntries(KindSchema)["x"] != "a schema" || len(v.SchemaEntries(KindValidation)) != 0 {
		t.Errorf("restored %v and %v", v.SchemaEntries(KindSchema), v.SchemaEntries(KindValidation))
	}
}
