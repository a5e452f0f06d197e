//go:build !unix

package cli

import (
	"syscall"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
)

func newSession() *syscall.SysProcAttr { return nil }

// dropPrivileges does nothing, because mosquitto ignores the option user on these systems.
func dropPrivileges(string, func(owner)) error { return nil }

func (owner) takeOver(string, []mosquitto.Need) {}

func giveToNode(path, dataDir, name string) error { return nil }
