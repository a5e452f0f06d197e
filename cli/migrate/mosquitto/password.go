package mosquitto

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	authPlugin  = "auth_username"
	maxUsername = 1024 // longest username that a node stores, in bytes

	duplicateUser = "duplicate username: an earlier entry applies"
)

// passwords reads one of mosquitto's password files.
func (r *reader) passwords(file, text string) { r.passwordLines(file, text, parsePassword) }

// passwordLines reads lines of the form NAME:PASSWORD.
func (r *reader) passwordLines(file, text string, parse func(string) (inventory.Password, bool)) {
	r.whole(inventory.Users, file, 0, "")
	last := map[string]int{} // the last line with a hash for each user, which mosquitto 2.0 uses; 2.1 does not start
	for n, line := range lines(text) {
		if name, rest, _ := strings.Cut(line, ":"); strings.Contains(rest, "$") {
			last[trim(name)] = n
		}
	}
	for n, line := range lines(text) {
		name, rest, hasColon := strings.Cut(line, ":")
		if !hasColon && r.start != nil {
			r.left(inventory.Users, r.rowName(fmt.Sprintf("%s:%d", file, n)), 1, "the line has no colon and is ignored, as in mosquitto", "")
			continue
		}
		secret, _, _ := strings.Cut(rest, ":")
		p, ok := parse(trim(secret))
		place, plain := r.rowName(fmt.Sprintf("%s:%d", file, n)), ok && p.Algo == "plain"
		if last[trim(name)] > n {
			r.left(inventory.Users, place, 1, "duplicate username: the last entry applies, as in mosquitto 2.0", "")
			continue
		}
		switch why := r.addUser(trim(name), p, ok && !plain); {
		case why == "":
			r.whole(inventory.Users, file, 1, "")
		case plain && len(p.Hash) > 0:
			r.missing(inventory.Users, place, 1, "the password is in plaintext, which mosquitto rejects unless it was built without TLS",
				"if mosquitto accepts this user, hash a copy of the file with mosquitto_passwd -U")
		case why == duplicateUser:
			r.left(inventory.Users, place, 1, why, "")
		default:
			r.missing(inventory.Users, place, 1, why, "delete the line, and add the user with lacewing ctl users add if you need it")
		}
	}
}

// addUser adds a login, or returns the reason why it cannot be migrated.
func (r *reader) addUser(name string, p inventory.Password, usable bool) (why string) {
	if !validName(name) || len(name) > maxUsername {
		return "invalid username"
	}
	if _, seen := r.names[name]; seen {
		return duplicateUser
	}
	_, err := raftstore.ForeignCredential(authPlugin, name, foreign(p))
	if r.names[name] = usable && err == nil; !r.names[name] {
		return "the password is missing, or its hash is corrupt, unsupported or too expensive to verify"
	}
	r.inv.Users = append(r.inv.Users, inventory.User{Plugin: authPlugin, Name: name, Password: p})
	return ""
}

// validName reports whether s is valid both in an MQTT packet and in acl.conf.
func validName(s string) bool {
	return s != "" && packet.ValidText(s) && !strings.Contains(s, "\r")
}

func foreign(p inventory.Password) raftstore.Foreign {
	return raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations}
}

// parsePassword parses $6$SALT$HASH, $7$ITERATIONS$SALT$HASH, an Argon2id hash or a plaintext password.
func parsePassword(s string) (p inventory.Password, ok bool) {
	parts := strings.Split(s, "$")
	switch {
	case parts[0] != "": // a corrupt hash must not be accepted as a plaintext password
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
