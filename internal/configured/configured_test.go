package configured

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"testing"
)

// table is a Store whose verifiers are a serial number and the secret.
type table struct {
	rows     map[string]string
	serial   int
	isStated bool
}

func (*table) Kind() string                        { return "users" }
func (*table) Sync(context.Context) error          { return nil }
func (s *table) Lookup(name string) string         { return s.rows[name] }
func (*table) Matches(v string, c Credential) bool { return strings.HasSuffix(v, ":"+c.Secret) }

func (s *table) Put(_ context.Context, c Credential, was string) error {
	if s.rows[c.Name] != was {
		return ErrChanged
	}
	s.serial++
	s.rows[c.Name] = fmt.Sprint(s.serial, ":", c.Secret)
	return nil
}

func (s *table) Delete(_ context.Context, name, _ string) error {
	delete(s.rows, name)
	return nil
}

func (s *table) IsConfigured(_, _ string) bool { return s.isStated }

func (s *table) NoteConfigured(_ context.Context, _ string, _ []string, isStated bool) error {
	s.isStated = isStated
	return nil
}

// A step is WHO=SECRET. WHO is the node A or B, which then starts, or ctl. An empty secret removes the user, and "default" is one that
// nobody has chosen.
func TestCredentialFollowsItsConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		steps, want string
		warns       bool // at the last step
	}{
		"a new user":                            {steps: "A=1", want: "1"},
		"a rotation":                            {steps: "A=1 A=2 A=3", want: "3"},
		"a removal":                             {steps: "A=1 A="},
		"a return":                              {steps: "A=1 A= A=1", want: "1"},
		"a change by a command":                 {steps: "A=1 ctl=x A=1", want: "x", warns: true},
		"a rotation after it":                   {steps: "A=1 ctl=x A=2", want: "x", warns: true},
		"a removal after it":                    {steps: "A=1 ctl=x A=", want: "x", warns: true},
		"a configuration that catches up":       {steps: "A=1 ctl=x A=x A=2", want: "2"},
		"the same secret by a command":          {steps: "A=1 ctl=1 A=1 A=", want: "1", warns: true},
		"a deletion by a command":               {steps: "A=1 ctl= A=1", warns: true},
		"a new member after the deletion":       {steps: "A=1 ctl= B=1", warns: true},
		"a return after the deletion":           {steps: "A=1 ctl= A= A=1", want: "1"},
		"a rotation after the deletion":         {steps: "A=1 ctl= A=2", warns: true},
		"an upgrade":                            {steps: "ctl=1 A=1 A=2", want: "2"},
		"an upgrade with an ignored secret":     {steps: "ctl=x A=1 A=2 A=", want: "x"},
		"a command that stores the ignored one": {steps: "ctl=x A=1 ctl=1 A=1 A=2", want: "2"},
		"a rolling rotation":                    {steps: "A=1 B=1 A=2 B=2 B=3 A=3 A=4", want: "4"},
		"a restart with the old secret":         {steps: "A=1 B=1 A=2 B=1 A=2 B=1", want: "2", warns: true},
		"nodes with different secrets":          {steps: "A=1 B=2 A=1 B=2", want: "1", warns: true},
		"a rolling removal":                     {steps: "A=1 B=1 A= B=1 B="},
		"a default":                             {steps: "A=default", want: "default"},
		"a default after a secret":              {steps: "A=1 A=default", want: "1"},
		"a secret after that":                   {steps: "A=1 A=default A=2", want: "2"},
		"a default beside a stored secret":      {steps: "ctl=x A=default A=default", want: "x"},
	} {
		s, dir := &table{rows: map[string]string{}}, t.TempDir()
		var log strings.Builder
		for step := range strings.FieldsSeq(c.steps) {
			who, secret, _ := strings.Cut(step, "=")
			stated := []Credential{{Name: "ann", Secret: secret, IsDefault: secret == "default"}}
			var err error
			switch log.Reset(); {
			case who == "ctl" && secret == "":
				clear(s.rows)
			case who == "ctl":
				err = s.Put(t.Context(), stated[0], s.rows["ann"])
			default:
				if secret == "" {
					stated = nil
				}
				var r *Record
				if r, err = Open(filepath.Join(dir, who), s); err == nil {
					err = r.Apply(t.Context(), s, stated, slog.New(slog.NewTextHandler(&log, nil)))
				}
			}
			if err != nil {
				t.Fatalf("%s: %s: %v", name, step, err)
			}
		}
		if _, got, _ := strings.Cut(s.rows["ann"], ":"); got != c.want || strings.Contains(log.String(), "level=WARN") != c.warns {
			t.Errorf("%s: got %q and the log %q, want %q and a warning: %t", name, got, &log, c.want, c.warns)
		}
	}
}

func TestWithoutARecordOnlyMissingCredentialsAreStored(t *testing.T) {
	s := &table{rows: map[string]string{"ann": "0:old", "bob": "0:old"}}
	stated := []Credential{{Name: "ann", Secret: "new"}, {Name: "eve", Secret: "first"}, {Name: "eve", Secret: "second"}}
	err := (*Record)(nil).Apply(t.Context(), s, stated, slog.New(slog.DiscardHandler))
	if want := map[string]string{"ann": "0:old", "bob": "0:old", "eve": "1:first"}; err != nil || !maps.Equal(s.rows, want) {
		t.Errorf("got %v and %v, want %v", s.rows, err, want)
	}
}
