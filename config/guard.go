package config

import (
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
)

// Guard says what a key protects. This file decides whether one key or value restricts access, and policy.go compares configurations.
type Guard string

// The values of [Key.Guards]. The empty value means that the key declares nothing.
const (
	Nothing        Guard = "nothing"        // limits and tuning
	Logins         Guard = "logins"         // which clients are admitted
	Identity       Guard = "identity"       // under which name or address a client is known
	Topics         Guard = "topics"         // which topics a client can use
	Administration Guard = "administration" // who can reach the APIs or the cluster port
)

// Special values of [Key.Permissive].
const (
	WhenEmpty = "(empty)"
	WhenSet   = "(set)" // any value that is not empty or off
)

// IsGuard reports whether k declares that it protects something.
func (k *Key) IsGuard() bool { return k.Guards != "" && k.Guards != Nothing }

// IsAdminLogin reports whether k is a credential of the APIs or the cluster, of which every deployment has one.
func (k *Key) IsAdminLogin() bool { return k.Guards == Administration && k.Type != Address }

// isGuardWith is IsGuard for a node that runs the given authentication plugins. A key of such a plugin that declares nothing counts as a
// guard unless it is a number, such as a pool size or a timeout.
func (k *Key) isGuardWith(authPlugins []string) bool {
	if k.Guards == "" && slices.Contains(authPlugins, k.Plugin) {
		return slices.Contains([]Type{String, SecretT, Enum, Flag, List}, k.Type)
	}
	return k.IsGuard()
}

// isShared reports whether k is a guard of clients that should have the same value on all nodes.
func (k *Key) isShared(authPlugins []string) bool {
	return k.isGuardWith(authPlugins) && !k.PerNode && k.Guards != Administration
}

// DecidesAccess reports whether k is a guard of the broker or of the given authentication plugins that nodes should have in common.
func (k *Key) DecidesAccess(authPlugins []string) bool {
	return k.isShared(authPlugins) && (k.Plugin == "" || slices.Contains(authPlugins, k.Plugin))
}

// IsPermissive reports whether a value of k grants access or restricts nothing. The value may be in any accepted spelling.
func (k *Key) IsPermissive(text string) bool {
	if v, err := parse(k, text, 0); err == nil {
		text = v.text()
	}
	switch {
	case !k.IsGuard():
		return false
	case k.Type == Address:
		return reachOf(text) == allInterfaces
	case k.Type == Access:
		return !strings.HasPrefix(strings.ToLower(text), "deny")
	case k.Permissive == WhenEmpty:
		return text == ""
	case k.Permissive == WhenSet:
		return text != "" && text != "false"
	}
	return k.Permissive != "" && text == k.Permissive
}

// Widens reports whether replacing the value from with another value, to, may grant access that from denies. That is also true for two
// values that cannot be ordered, such as two mountpoints.
func (k *Key) Widens(from, to string) bool {
	if k.Type == Address {
		return k.IsGuard() && IsWider(to, from)
	}
	if k.Order != nil {
		return k.rank(to) > k.rank(from)
	}
	return k.IsGuard() && (!k.IsPermissive(from) || k.IsPermissive(to))
}

// rank returns the position of a value in k.Order, or -1.
func (k *Key) rank(text string) int {
	v, _ := parse(k, text, 0) // an invalid value has no text
	return slices.Index(k.Order, v.text())
}

// reach says from where clients can connect to a listener.
type reach int

const (
	nowhere reach = iota
	thisMachine
	oneInterface
	allInterfaces
)

func reachOf(address string) reach {
	switch host := SpecificHost(address); {
	case address == "" || address == "off":
		return nowhere
	case host == "":
		return allInterfaces
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		return thisMachine
	}
	return oneInterface
}

// IsWider reports whether clients can reach a listener on address a from more places than one on address b.
func IsWider(a, b string) bool { return reachOf(a) > reachOf(b) }

// A Digest stands for the value of a guard in the comparison of nodes. Its checksum is too short to identify a secret.
type Digest struct {
	Sum    string
	Plugin string `json:",omitempty"` // that owns the key
}

// GuardDigests returns a digest for each guard that nodes should have in common and that differs from its default. A public key counts
// by the content of its file.
func (c *Config) GuardDigests(authPlugins []string) map[string]Digest {
	defaults, digests := c.table.Defaults(), map[string]Digest{}
	for name, e := range c.Policy(authPlugins).guards {
		k, text, usual := e.key, e.value.text(), defaults.must(name).value.text()
		switch {
		case k.Inherit != "":
			usual = c.must(k.Inherit).value.text()
		case k.Original != "" && k.wild >= 0: // other nodes need not have this zone
			usual = c.defaultOf(k)
		}
		if !k.isShared(authPlugins) || text == usual {
			continue
		}
		if strings.HasSuffix(name, ".pubkey") {
			content, _ := os.ReadFile(c.Path(name)) // a file that has vanished is a difference too
			text = strings.Join(strings.Fields(string(content)), "")
		}
		digests[name] = Digest{fmt.Sprintf("%.3x", sha256.Sum256([]byte(text))), k.Plugin}
	}
	return digests
}

// Defaults returns the configuration in which no key is set.
func (t *Table) Defaults() *Config { return &Config{table: t} }
