package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Unapplied describes the settings of EMQX 5 that a node has found and does not apply.
type Unapplied struct {
	Files   []string // the HOCON files that have content
	Cluster string   // the variable, with its value, that asks for a cluster which the node would not form
}

// Unapplied returns the settings of EMQX 5 that [Load] has found.
func (c *Config) Unapplied() Unapplied { return c.unapplied }

// findHOCON returns the layers of EMQX 5's configuration that have content. It looks in the data directory, and beside the main files.
func (l *loader) findHOCON(dataDir string, mains []string) (found []string) {
	var paths []string
	for _, name := range []string{"cluster.hocon", "cluster-override.conf", "local-override.conf"} {
		paths = append(paths, filepath.Join(dataDir, "configs", name))
	}
	if _, err := os.Stat(dataDir + string(filepath.Separator) + "."); err != nil { // the node reports an unusable data directory itself
		paths = nil
	}
	for _, main := range mains {
		if filepath.Base(main) == "emqx.conf" {
			paths = append(paths, filepath.Join(filepath.Dir(main), "base.hocon"), filepath.Join(filepath.Dir(main), "cluster.hocon"))
		}
	}
	for _, path := range paths {
		if !l.exists(path) || slices.Contains(found, path) {
			continue
		}
		if text, err := readText(path); err != nil {
			l.fault(path, "", "%v", err)
		} else if hasHOCONContent(text) {
			found = append(found, path)
		}
	}
	return found
}

// hasHOCONContent reports whether a text has more than comments and an empty object.
func hasHOCONContent(text string) bool {
	for line := range strings.Lines(text) {
		line = strings.TrimLeft(line, "{} \t\r\n")
		if line != "" && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "//") {
			return true
		}
	}
	return false
}

// findUnformedCluster returns [Unapplied.Cluster].
func findUnformedCluster(c *Config, environ []string) string {
	discovery := c.must("cluster.discovery")
	if discovery.value.raw != "manual" || (discovery.origin != OriginDefault && !discovery.fromImageVariable()) {
		return ""
	}
	seeds, name := c.List("cluster.static.seeds"), c.must("node.name")
	listsOnlyItself := len(seeds) == 0 || (len(seeds) == 1 && (seeds[0] == name.value.raw || name.origin == OriginDefault))
	for _, v := range environ {
		variable, text, _ := strings.Cut(v, "=")
		if variable != "EMQX_CLUSTER__DISCOVERY_STRATEGY" && variable != "EMQX_CLUSTER__DISCOVERY" {
			continue
		}
		switch method := strings.ToLower(unquote(text)); {
		case method == "", method == "manual", method == "singleton", method == "static" && listsOnlyItself:
		default:
			return variable + "=" + method
		}
	}
	return ""
}
