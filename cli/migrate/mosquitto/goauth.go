package mosquitto

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// goAuth imports the users in the password file of the plugin mosquitto-go-auth, which Home Assistant's add-on uses.
// The plugin's rules and other backends are not read, so it still counts as an unknown plugin.
func (r *reader) goAuth(p *plugin) {
	backends := strings.Split(strings.ReplaceAll(p.value("plugin_opt_backends"), " ", ""), ",")
	file := cmp.Or(p.value("plugin_opt_files_password_path"), p.value("plugin_opt_password_path"))
	if file == "" || !slices.Contains(backends, "files") {
		return
	}
	encoding := cmp.Or(p.value("plugin_opt_files_hasher_salt_encoding"), p.value("plugin_opt_hasher_salt_encoding"))
	if text, ok := r.readAuthFile(inventory.Users, file); ok {
		r.passwordLines(file, text, func(s string) (inventory.Password, bool) { return parseGoAuthPassword(s, encoding == "utf-8") })
		r.usePasswords()
	}
}

// parseGoAuthPassword parses PBKDF2$DIGEST$ITERATIONS$SALT$HASH, or a bcrypt or Argon2id hash.
func parseGoAuthPassword(s string, textSalt bool) (p inventory.Password, ok bool) {
	parts := strings.Split(s, "$")
	switch {
	case strings.HasPrefix(s, "$2"):
		return inventory.Password{Algo: "bcrypt", Hash: []byte(s)}, true
	case strings.HasPrefix(s, "$argon2id$"):
		return inventory.Password{Algo: "argon2id", Hash: []byte(s)}, true
	case len(parts) != 5 || parts[0] != "PBKDF2" || parts[1] != "sha256" && parts[1] != "sha512":
		return p, false
	}
	var iterationsErr, saltErr, hashErr error
	p.Algo, p.Salt = "pbkdf2-"+parts[1], []byte(parts[3])
	p.Iterations, iterationsErr = strconv.Atoi(parts[2])
	if !textSalt {
		p.Salt, saltErr = base64.StdEncoding.DecodeString(parts[3])
	}
	p.Hash, hashErr = base64.StdEncoding.DecodeString(parts[4])
	return p, cmp.Or(iterationsErr, saltErr, hashErr) == nil
}
