package legacy

import (
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (c *call) scripts([]string) error {
	a, err := apiclient.Fetch[[]nodeapi.Script](c.Control.ListScripts(c))
	if err != nil {
		return err
	}
	for _, s := range a.Value {
		c.printf("Script(%s, state=%s, calls=%d, failures=%d)\n", sanitize(s.Name), s.State, s.Calls, s.Failures)
	}
	return nil
}

// switchScript implements load, unload, reload, enable and disable. Unloading a script that does not exist succeeds.
func (c *call) switchScript(args []string) error {
	word, result := c.words[1], "successfully"
	action := nodeapi.ScriptAction(word)
	if err := apiclient.Do(c.Control.SwitchScript(c, action, &nodeapi.SwitchScriptParams{Script: args[0]})); err != nil {
		r := apiclient.Refused(err)
		if r == nil {
			return err
		}
		if action != nodeapi.UnloadScript || r.Status != http.StatusNotFound {
			result = "error"
		}
	}
	c.printf("%s%s %q %s\n", strings.ToUpper(word[:1]), word[1:], args[0], result)
	return nil
}
