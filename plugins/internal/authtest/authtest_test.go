package authtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// withoutBackend are the authentication plugins whose accounts are in the node's own store.
var withoutBackend = []string{"authclientid", "authusername"}

// TestEveryPluginRunsTheSuite reads the sources, because most of the suites need a server and run only with the
// integration tag.
func TestEveryPluginRunsTheSuite(t *testing.T) {
	root := filepath.Join(testkit.Root(), "plugins")
	sources := func(pattern string) (texts []string) {
		names, err := filepath.Glob(filepath.Join(root, pattern))
		testkit.Must(t, err)
		for _, name := range names {
			text, err := os.ReadFile(name)
			testkit.Must(t, err)
			texts = append(texts, string(text))
		}
		return texts
	}
	anyContains := func(texts []string, parts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool {
			return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
		})
	}
	const call = "authtest.Run("
	shared := sources("internal/sqlauth/*_test.go")
	entries, err := os.ReadDir(root)
	testkit.Must(t, err)
	checked := 0
	for _, entry := range entries {
		name := entry.Name()
		if !entry.IsDir() || !strings.HasPrefix(name, "auth") || slices.Contains(withoutBackend, name) {
			continue
		}
		checked++
		if !anyContains(sources(name+"/*_test.go"), call) && !anyContains(shared, call, name+".Descriptor()") {
			t.Errorf("plugins/%s has no test that calls authtest.Run", name)
		}
	}
	if checked == 0 {
		t.Errorf("%s has no authentication plugins", root)
	}
}

func TestIncompleteDescriptionIsRejected(t *testing.T) {
	complete := func() Plugin {
		p := Plugin{FailOpen: "key=on", NotApplicable: map[Case]string{}}
		for _, c := range checks {
			if c.needsFault {
				p.Faults = append(p.Faults, Fault{Case: c.name})
			}
		}
		return p
	}
	testkit.Must(t, complete().validate())
	for want, change := range map[string]func(*Plugin){
		"LoginError needs a fault":    func(p *Plugin) { p.Faults = p.Faults[1:] },
		"FailOpen needs the setting":  func(p *Plugin) { p.FailOpen = "" },
		"without a reason":            func(p *Plugin) { p.NotApplicable[Superuser] = " " },
		"applies to every plugin":     func(p *Plugin) { p.NotApplicable[Healthy] = "reason" },
		"fault that would not be run": func(p *Plugin) { p.NotApplicable[RulesError] = "reason" },
		"unknown case":                func(p *Plugin) { p.Faults = append(p.Faults, Fault{Case: "Typo"}) },
	} {
		p := complete()
		change(&p)
		if err := p.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
