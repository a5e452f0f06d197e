package mosquitto

import (
	"crypto/pbkdf2"
	"crypto/sha512"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The hashes were written by mosquitto_passwd 2.0 and 2.1.
func TestPasswords(t *testing.T) {
	const more = "clear:secret\nsix:hush\nhush\nempty:\ncut:$7$101$AAAA$AAAA\nother:$9$hush\n\xff:hush\n"
	inv := read(t, tree(t, files{"mosquitto.conf": "password_file passwd", "passwd": sample(t, "passwd") + more}))
	var algos []string
	for _, u := range inv.Users {
		algos = append(algos, u.Password.Algo)
		c, err := raftstore.ForeignCredential(u.Plugin, u.Name, foreign(u.Password))
		testkit.Must(t, err)
		equal(t, u.Name+" logs in", c.Check("secret"), true)
	}
	equal(t, "hashes", algos, []string{"sha512-suffix", "pbkdf2-sha512", "pbkdf2-sha512", "argon2id"})
	equal(t, "left", counted(inv, inventory.Users, inventory.Left, ""), 7)
	equal(t, "plugins", inv.Plugins, []string{authPlugin})
}

func TestLastEntryOfAUserApplies(t *testing.T) {
	first, _, _ := strings.Cut(sample(t, "passwd"), "\n")
	name, _, _ := strings.Cut(first, ":")
	last := name + ":$7$5$AAAA$" + base64.StdEncoding.EncodeToString(make([]byte, sha512.Size))
	inv := read(t, tree(t, files{"mosquitto.conf": "password_file passwd", "passwd": first + "\n" + last}))
	equal(t, "users and iterations", []int{len(inv.Users), inv.Users[0].Password.Iterations}, []int{1, 5})
}

func TestGoAuthUsers(t *testing.T) {
	key, err := pbkdf2.Key(sha512.New, "secret", []byte("salt"), 1000, 64)
	testkit.Must(t, err)
	inv := read(t, tree(t, files{
		"mosquitto.conf": "listener 1883\nauth_plugin /usr/share/mosquitto/go-auth.so\nauth_opt_backends files,http\nauth_opt_files_password_path pw",
		"pw":             "addons:PBKDF2$sha512$1000$c2FsdA==$" + base64.StdEncoding.EncodeToString(key) + "\nbroken:PBKDF2$sha512$x\n",
	}))
	equal(t, "users", len(inv.Users), 1)
	c, err := raftstore.ForeignCredential(authPlugin, "addons", foreign(inv.Users[0].Password))
	testkit.Must(t, err)
	equal(t, "logs in", []bool{c.Check("secret"), c.Check("wrong")}, []bool{true, false})
	equal(t, "plugins", inv.Plugins, []string{authPlugin})
	equal(t, "rules", inv.Rules, denyAll)
}
