package luahook

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Compile compiles the scripts and the modules, and runs none. Its error has what would keep the node from starting or serving. The warnings
// are for the files without which it would serve.
func Compile(cfg *config.Config) (warnings []error, err error) {
	if !cfg.Has(onErrorKey) { // an embedding program can replace the plugin
		return nil, nil
	}
	all := configuredFolders(cfg)
	if dir := cfg.Path("lua_hook.dir"); dir != "" {
		if _, err := os.Stat(dir); err != nil {
			return nil, fmt.Errorf("lua_hook.dir: %w", err)
		}
	} else if _, err := all[:1].list(extension); err != nil { // it is in the working directory, which need not be the node's
		all, warnings = all[1:], []error{fmt.Errorf("%w; run the check in the node's working directory to include it", err)}
	}
	scripts, err := all.list(extension)
	if err != nil {
		return nil, err
	}
	files, err := all.listAll()
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.HasSuffix(name, disabled) {
			continue
		}
		switch _, err := compile(name, files[name]); {
		case err == nil:
		case scripts[name] == "":
			warnings = append(warnings, fmt.Errorf("%w; a script that requires this module cannot load", err))
		case cfg.String(onErrorKey) == "continue":
			warnings = append(warnings, fmt.Errorf("%w; messages and subscriptions would pass without this script", err))
		default:
			errs = append(errs, fmt.Errorf("%w; the node would not serve clients without this script, because %s is not continue", err, onErrorKey))
		}
	}
	return warnings, errors.Join(errs...)
}
