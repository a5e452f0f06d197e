package ctl

import (
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestSecretAmongOtherKeysIsRead(t *testing.T) {
	cmd := &cobra.Command{}
	cmd.SetIn(strings.NewReader("a password\n"))
	cmd.SetErr(io.Discard)
	got, err := parseAssignments(cmd, []string{"auth.pgsql.username=second", "auth.pgsql.password"})
	if want := map[string]string{"auth.pgsql.username": "second", "auth.pgsql.password": "a password"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if _, err := parseAssignments(cmd, []string{"auth.pgsql.password=two", "words"}); err == nil || strings.Contains(err.Error(), "words") {
		t.Errorf("got %v, want an error without the rest of the password", err)
	}
}
