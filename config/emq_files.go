package config

import (
	"path/filepath"
	"strings"
)

// readFirstEMQFile reads the first of the given EMQ main files that exists. If none exists, it reads the first of
// their directories that contains other EMQ files, because users mount single files into EMQ's container images and
// rely on the image's main file to refer to them. It returns the path of the chosen main file, or "" if it found
// nothing.
func (l *loader) readFirstEMQFile(mains []string) string {
	for _, main := range mains {
		if mayExist(main) {
			l.readFile(main)
			return main
		}
	}
	for _, main := range mains {
		if l.readEMQDirectory(main) {
			return main
		}
	}
	return ""
}

// readEMQDirectory reads the files that a missing main file would refer to if it were the one that EMQ ships. It
// reports whether there were any.
func (l *loader) readEMQDirectory(main string) bool {
	dir := filepath.Dir(main)
	has := func(names ...string) bool {
		for _, n := range names {
			if !l.exists(filepath.Join(dir, n)) {
				return false
			}
		}
		return true
	}
	var lines []line
	add := func(key, name string) { lines = append(lines, line{key: key, value: filepath.Join(dir, name)}) }
	if has("acl.conf") {
		add("mqtt.acl_file", "acl.conf")
	}
	if has("certs/key.pem", "certs/cert.pem") {
		for _, listener := range []string{"listener.ssl.external", "listener.wss.external"} {
			add(listener+".keyfile", "certs/key.pem")
			add(listener+".certfile", "certs/cert.pem")
		}
	}
	if len(lines) == 0 && !has("plugins") && !l.hasPluginList(main) {
		return false
	}
	l.release, _ = releaseOf(main, nil)
	defer func() { l.release = Own }()
	l.emqRelease, l.emqSource = l.release, dir
	for _, s := range lines {
		l.put(OriginFile, s.value, s.key, s.value)
	}
	l.readPluginFiles(main, nil)
	return true
}

// hasPluginList reports whether the installation of a main file has a list of loaded plugins from the same release.
// For example, a list that names emqx_retainer does not belong to emq.conf.
func (l *loader) hasPluginList(main string) bool {
	list := filepath.Join(filepath.Dir(main), "..", "data", "loaded_plugins")
	text, err := readText(list)
	if err != nil && !IsAbsent(list, err) {
		l.fault(list, "", "%v", err)
	}
	return strings.HasPrefix(parseLoadedPlugins(text), strings.TrimSuffix(filepath.Base(main), ".conf")+"_")
}
