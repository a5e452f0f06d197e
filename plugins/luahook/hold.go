package luahook

import (
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// A script that should run and cannot load holds the node, unless lua_hook.on_error is continue. Nothing tells which events it would
// handle, so the node is closed to new clients, and accepts no message or subscription from those that are connected. The plugin keeps
// running, so that the operator can reload or unload the script.

const onErrorKey = "lua_hook.on_error"

// ErrNoChoice means that a script was not loaded, because the operator has not said what its failure does.
var ErrNoChoice = errors.New("set " + onErrorKey + " to continue or reject before a Lua script is loaded. " +
	"With continue, a message on which a script fails passes unchanged, including whatever the script was to remove. " +
	"With reject, that message is dropped, and an MQTT 3 publisher is not told")

// CheckChoice returns [ErrNoChoice] if the plugin would find a script and lua_hook.on_error has no value. It runs no script.
func CheckChoice(cfg *config.Config) error {
	if !cfg.Has(onErrorKey) || cfg.String(onErrorKey) != "" { // an embedding program can replace the plugin
		return nil
	}
	if files, _ := configuredFolders(cfg).list(extension); len(files) == 0 { // the plugin reports a folder that it cannot read
		return nil
	}
	return ErrNoChoice
}

const whileHeld = onErrorKey + " is reject, so the node does not serve clients until you fix and reload the script, or unload it"

// holdsFor reports whether a script that cannot load for the given reason keeps the node from serving.
func (s settings) holdsFor(err error) bool { return s.onError != "continue" && !isModule(err) }

// adviceFor returns advice, unless err has its own.
func adviceFor(err error, advice string) string {
	if errors.Is(err, ErrNoChoice) {
		return ""
	}
	return advice
}

// describeHold returns the reason of the node's state. Health checks show it without a login, so it quotes nothing from the script.
func describeHold(file string, err error) error {
	if errors.Is(err, ErrNoChoice) {
		return fmt.Errorf("the node does not accept clients without script %s: %w", file, err)
	}
	return fmt.Errorf("the node does not accept clients because script %s cannot load; see the error with lacewing ctl luahook list, and then reload or unload the script", file)
}

// isMeantToRun is false while a command loads or unloads the plugin.
func (p *Scripts) isMeantToRun() bool { return p.active != nil && p.active(Name) }

func (p *Scripts) setGate(reason error) {
	if p.gate != nil {
		p.gate.Set(gate.ScriptMissing, reason)
	}
}
