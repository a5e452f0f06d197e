package mosquitto

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

type format int

const (
	formatUnknown format = iota
	formatConf
	formatDB
	formatPasswords
	formatACL
	formatDynsec
)

var errNotMosquitto = errors.New("not a mosquitto file or directory")

// identify returns the file to start reading from, and its format.
func identify(path string) (string, format, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", formatUnknown, err
	}
	if info.IsDir() {
		for _, name := range []string{"mosquitto.conf", "config/mosquitto.conf", "etc/mosquitto/mosquitto.conf", "mosquitto.db", "data/mosquitto.db"} {
			if file, f, err := identify(filepath.Join(path, name)); err == nil || errors.Is(err, os.ErrPermission) {
				return file, f, err
			}
		}
	}
	if info.Mode().IsRegular() {
		file, err := os.Open(path)
		if err != nil {
			return "", formatUnknown, err
		}
		defer file.Close()
		head, err := io.ReadAll(io.LimitReader(file, maxHead))
		if err != nil {
			return "", formatUnknown, err
		}
		if f := sniff(info.Name(), head); f != formatUnknown {
			return path, f, nil
		}
	}
	return "", formatUnknown, fmt.Errorf("%s: %w", path, errNotMosquitto)
}

// sniff detects a file's format from what most of its lines look like. The file name decides only if the lines are
// ambiguous.
func sniff(name string, head []byte) format {
	if bytes.HasPrefix(head, []byte(magic)) {
		return formatDB
	}
	text, err := config.Text(head)
	if err != nil {
		return formatUnknown
	}
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		has := func(key string) bool { return strings.Contains(text, `"`+key+`"`) }
		if has("defaultACLAccess") || has("rolename") || has("clients") && has("iterations") {
			return formatDynsec
		}
		return formatUnknown
	}
	var all, options, rules, logins int
	for _, line := range lines(text) {
		all++
		word, rest := cutWord(line)
		user, password, _ := strings.Cut(line, ":")
		switch {
		case strings.HasPrefix(rest, "="):
		case word == "user" || word == "topic" || word == "pattern":
			rules++
		case scopeOf(word) != scopeUnknown:
			options++
		case user != "" && password != "" && (password[0] == '$' || !strings.ContainsAny(user+password, " \t:=")):
			logins++
		}
	}
	switch {
	case options > 0 && 2*(options+rules) >= all, name == "mosquitto.conf" && rules == all:
		return formatConf
	case 2*rules > all:
		return formatACL
	case 2*logins > all:
		return formatPasswords
	}
	return formatUnknown
}
