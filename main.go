// Command lacewing is an MQTT broker. Without arguments, it runs a node in the foreground.
package main

import (
	_ "embed"
	"os"
	"strings"
	_ "time/tzdata" // API responses use local time, and the image has no zoneinfo files

	"github.com/lacewing-mqtt/lacewing/cli"
)

//go:embed VERSION
var version string

func main() {
	os.Exit(cli.Run(strings.TrimSpace(version), os.Args, os.Stdout, os.Stderr))
}
