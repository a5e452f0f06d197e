package config

import (
	"os"
	"path/filepath"
	"strings"
)

// first reads the first of some main files of EMQ that is there. Without any it reads the
// first folder of one that has something: people mount single files into EMQ's images,
// and the main file of the image says where the others are. It returns the path of the
// main file, "" where nothing is.
func (l *loader) first(mains []string) string {
	for _, main := range mains {
		if _, err := os.Stat(main); err == nil {
			l.file(main)
			return main
		}
	}
	for _, main := range mains {
		if l.around(main) {
			return main
		}
	}
	return ""
}

// around reads what is in the folder of a main file that is missing, as the shipped main
// file would have it read.
func (l *loader) around(main string) bool {
	dir := filepath.Dir(main)
	has := func(names ...string) bool {
		for _, n := range names {
			if _, err := os.Stat(filepath.Join(dir, n)); err != nil {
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
	if len(lines) == 0 && !has("plugins") && !listOf(main) {
		return false
	}
	l.release, _ = releaseOf(main, nil)
	defer func() { l.release = Own }()
	l.brought, l.by = l.release, dir
	for _, s := range lines {
		l.put(OriginFile, s.value, s.key, s.value)
	}
	l.plugins(main, nil)
	return true
}

// listOf reports whether the folder of a main file has a list of loaded plugins, and one
// of that release: emqx_retainer is none of emq.conf.
func listOf(main string) bool {
	text, err := readText(filepath.Join(filepath.Dir(main), "..", "data", "loaded_plugins"))
	return err == nil && strings.HasPrefix(listed(text), strings.TrimSuffix(filepath.Base(main), ".conf")+"_")
}
