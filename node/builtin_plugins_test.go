package node

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// ctl and migrate have no descriptors, so the name of each built-in plugin must suggest what it declares.
func TestBuiltinPluginsDeclareAccessControl(t *testing.T) {
	for _, d := range describePlugins(nil, pluginHooks{}) {
		if d.NoAccessControl == plugins.Protects(d.Name) {
			t.Errorf("%s has NoAccessControl %v, which its name contradicts", d.Name, d.NoAccessControl)
		}
	}
}

func TestBuiltinPluginsHaveDescriptions(t *testing.T) {
	for _, d := range describePlugins(nil, pluginHooks{}) {
		if d.Description == "" {
			t.Errorf("%s has no description", d.Name)
		}
	}
}
