package mosquitto

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	authPlugin  = "auth_username"
	maxUsername = 1024 // bytes that a node stores
)

// passwords reads lines of NAME:PASSWORD.
func (r *reader) passwords(file, text string) {
	r.whole(inventory.Users, file, 0, "")
	for n, line := range lines(text) {
		name, rest, _ := strings.Cut(line, ":")
		secret, _, _ := strings.Cut(rest, ":")
		p, ok := parsePassword(trim(secret))
		if why := r.addUser(trim(name), p, ok); why != "" {
			r.left(inventory.Users, r.one(fmt.Sprintf("%s:%d", file, n)), 1, why, "if the user is needed: lacewing ctl users add")
		} else if p.Algo == "plain" {
			r.changed(inventory.Users, file, 1, "the password is in clear text, which only a mosquitto built without TLS took", "")
		} else {
			r.whole(inventory.Users, file, 1, "")
		}
	}
}

// addUser adds a login, or says why not.
func (r *reader) addUser(name string, p inventory.Password, usable bool) (why string) {
	if !validName(name) || len(name) > maxUsername {
		return "no valid user name"
	}
	if _, seen := r.names[name]; seen {
		return "the name is there twice: the first holds"
	}
	_, err := raftstore.ForeignCredential(authPlugin, name, foreign(p))
	if r.names[name] = usable && err == nil; !r.names[name] {
		return "no password, or a hash that is damaged, unknown or too costly to check"
	}
	r.inv.Users = append(r.inv.Users, inventory.User{Plugin: authPlugin, Name: name, Password: p})
	return ""
}

// validName reports whether MQTT and acl.conf can both carry s.
func validName(s string) bool {
	return s != "" && packet.ValidText(s) && !strings.Contains(s, "\r")
}

func foreign(p inventory.Password) raftstore.Foreign {
	return raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations}
}

// parsePassword reads $6$SALT$HASH, $7$ITERATIONS$SALT$HASH, argon2id or clear text.
func parsePassword(s string) (p inventory.Password, ok bool) {
	parts := strings.Split(s, "$")
	switch {
	case parts[0] != "": // a damaged hash must not become the password
		return inventory.Password{Algo: "plain", Hash: []byte(s)}, len(parts) < 4
	case strings.HasPrefix(s, "$argon2id$"):
		return inventory.Password{Algo: "argon2id", Hash: []byte(s)}, true
	case len(parts) == 4 && parts[1] == "6":
		p.Algo = "sha512-suffix"
	case len(parts) == 5 && parts[1] == "7":
		n, err := strconv.Atoi(parts[2])
		if err != nil || n < 1 {
			return p, false
		}
		p.Algo, p.Iterations = "pbkdf2-sha512", n
	default:
		return p, false
	}
	var err error
	if p.Salt, err = base64.StdEncoding.DecodeString(parts[len(parts)-2]); err != nil {
		return p, false
	}
	p.Hash, err = base64.StdEncoding.DecodeString(parts[len(parts)-1])
	return p, err == nil && len(p.Hash) == sha512.Size
}
