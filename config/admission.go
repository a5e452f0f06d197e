package config

import (
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// admissionKeys matches the broker's own keys that decide which clients get in.
var admissionKeys = lazyregexp.New(`^(auth\.order|tenants\.required|(mqtt|zone|listener)\.(.*\.)?(allow_anonymous|enable_acl|enable_ban|` +
	`use_username_as_clientid|session_user_mismatch|verify|fail_if_no_peer_cert|peer_cert_login|peer_cert_as_username|access\.\$N))$`)

// DecidesAdmission reports whether k helps to decide which clients get in, if the given authentication plugins run. Pool sizes and
// timeouts do not, and neither do the users of a file, which the cluster shares.
func (k *Key) DecidesAdmission(authPlugins []string) bool {
	switch {
	case k.Plugin == "":
		return admissionKeys().MatchString(k.Name)
	case strings.HasPrefix(k.Name, "auth.user.$N."), strings.HasPrefix(k.Name, "auth.client.$N."):
		return false
	}
	return slices.Contains(authPlugins, k.Plugin) && slices.Contains([]Type{String, SecretT, Enum, Flag, List}, k.Type)
}

// AdmissionDigests returns a checksum for each key that decides admission and differs from its default, so that nodes can compare their
// values. A public key counts by the content of its file. The checksums are too short to identify a secret.
func (c *Config) AdmissionDigests(authPlugins []string) map[string]string {
	defaults, digests, instances := &Config{table: c.table}, map[string]string{}, instanceCache{}
	for _, k := range c.table.keys {
		if !k.DecidesAdmission(authPlugins) {
			continue
		}
		for _, name := range c.concrete(k, instances) {
			text, usual := c.must(name).value.text(), defaults.must(name)
			if tg, _ := c.table.find(name); k.Inherit != "" && k.Named[tg.instance] == "" {
				usual = c.must(k.Inherit)
			}
			if text == usual.value.text() {
				continue
			}
			if strings.HasSuffix(name, ".pubkey") {
				content, _ := os.ReadFile(c.Path(name)) // a file that has vanished is a difference too
				text = strings.Join(strings.Fields(string(content)), "")
			}
			digests[name] = fmt.Sprintf("%.3x", sha256.Sum256([]byte(text)))
		}
	}
	return digests
}
