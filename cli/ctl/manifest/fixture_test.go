package manifest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// fixture is a running node and a client of it.
type fixture struct {
	t      *testing.T
	node   *node.Node
	client *apiclient.Node
}

func newFixture(t *testing.T, settings map[string]string) *fixture {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	all := testkit.NodeSettings(map[string]string{"node.data_dir": dir, "cluster.listen": "off"}, settings)
	n := nodetest.Run(t, node.Options{Settings: all})
	client, err := apiclient.Target{DataDir: dir}.Connect()
	testkit.Must(t, err)
	return &fixture{t, n, client}
}

func (f *fixture) plan(text string, o Options) (*Plan, error) {
	file, err := Parse("f", []byte(text))
	if err != nil {
		return nil, err
	}
	return file.Plan(f.t.Context(), f.client, o)
}

// try applies a file, and returns the changes that were made and the warnings, one on each line.
func (f *fixture) try(text string, o Options) (string, error) {
	file, err := Parse("f", []byte(text))
	if err != nil {
		return "", err
	}
	var b strings.Builder
	plan, err := file.Apply(f.t.Context(), f.client, o, func(c Change) { fmt.Fprintln(&b, c.Action, c.Subject(), c.Details) })
	if plan == nil {
		return "", err
	}
	return b.String() + strings.Join(plan.Warnings(), "\n"), err
}

func (f *fixture) apply(text string, o Options) string {
	f.t.Helper()
	out, err := f.try(text, o)
	if err != nil {
		f.t.Fatalf("%v, after:\n%s\nfor:\n%s", err, out, text)
	}
	return out
}

// refuse checks that a file is rejected before anything changes.
func (f *fixture) refuse(text, want string) {
	f.t.Helper()
	if _, err := f.plan(text, Options{}); err == nil || !strings.Contains(err.Error(), want) {
		f.t.Errorf("%s: got %v, want an error with %q", text, err, want)
	}
}

func (f *fixture) export() (file, warnings string) {
	f.t.Helper()
	data, all, err := Export(f.t.Context(), f.client)
	testkit.Must(f.t, err)
	return string(data), strings.Join(all, "\n")
}

func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("want %q in:\n%s", text, got)
		}
	}
}
