package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// This file keeps the result of a translation out of the directories that are lost with a container.

// mounts says for each mount point whether it is a writable volume.
type mounts map[string]bool

// readMounts returns the mounts of this process, or none if the system does not list them.
func readMounts() mounts {
	text, _ := os.ReadFile("/proc/self/mounts")
	return parseMounts(string(text))
}

func parseMounts(text string) mounts {
	all, unescape := mounts{}, strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) >= 4 { // a later mount hides an earlier one
			point, kind, options := unescape.Replace(f[1]), f[2], strings.Split(f[3], ",")
			all[point] = point != "/" && kind != "tmpfs" && kind != "ramfs" && !slices.Contains(options, "ro")
		}
	}
	return all
}

// isOnVolume reports whether an absolute path, which need not exist, is on a writable volume.
func (m mounts) isOnVolume(path string) bool {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			path = target
		}
		if isVolume, isMount := m[path]; isMount {
			return isVolume
		}
	}
	return false
}

// checkOutput returns an error if dir would not outlast the container, which has to be replaced to change its command. The build of an
// image has no volumes, and may state any directory.
func (m mounts) checkOutput(o config.LoadOptions, dir string, isStated bool, dataDir string) error {
	if m.isOnVolume(dir) {
		return nil
	}
	places := []string{filepath.Dir(dataDir), filepath.Dir(mosquitto.ImageDataDir), dataDir}
	advice, output := "run this command instead", "DIR"
	if i := slices.IndexFunc(places, m.isOnVolume); i >= 0 {
		output = filepath.Join(places[i], DefaultOutput)
	} else if isStated {
		return nil
	} else {
		advice = "mount a volume, and run this command with a directory on it"
	}
	command := "lacewing config translate " + shell.Quote(o.File)
	for _, setting := range o.Set {
		command += " --set " + shell.Quote(setting)
	}
	return fmt.Errorf("%s is not on a writable volume, so a new container would not have the files; %s:\n  %s --output %s",
		dir, advice, command, shell.Quote(output))
}
