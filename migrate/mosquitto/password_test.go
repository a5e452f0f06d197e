package mosquitto

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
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
	equal(t, "hashes", algos, []string{"sha512-suffix", "pbkdf2-sha512", "pbkdf2-sha512", "argon2id", "plain"})
	equal(t, "left", counted(inv, inventory.Users, inventory.Left, ""), 6)
	equal(t, "plugins", inv.Plugins, []string{authPlugin})
}
