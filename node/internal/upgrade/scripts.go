package upgrade

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
)

// checkScripts concerns lua_hook.on_error, whose default was continue. Without an answer, the node would start and serve no client.
func checkScripts(a Access) error {
	if !a.RunsScripts {
		return nil
	}
	if err := luahook.CheckChoice(a.Config); err != nil {
		return fmt.Errorf("%w. To keep the earlier behavior, add lua_hook.on_error = continue to the configuration", err)
	}
	return nil
}
