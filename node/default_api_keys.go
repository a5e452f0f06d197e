package node

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const bootstrapFileKey = "management.bootstrap_file"

// bootstrapKey is one line of the file of API keys.
type bootstrapKey struct {
	id, secret string
	role       string // as the store has it: empty for an admin
}

// readBootstrapFile returns the API keys that management.bootstrap_file lists.
func readBootstrapFile(cfg *config.Config) ([]bootstrapKey, error) {
	if cfg.String(bootstrapFileKey) == "" {
		return nil, nil
	}
	name := cfg.Path(bootstrapFileKey)
	file, err := os.ReadFile(name)
	if err != nil {
		return nil, &StartError{What: "the file of API keys " + name + " cannot be read", Err: startup.Cause(err), Code: ExitConfig}
	}
	text, err := config.Text(file)
	var keys []bootstrapKey
	if err == nil {
		keys, err = parseBootstrapKeys(text)
	}
	if err != nil {
		return nil, &StartError{What: "the file of API keys " + name + " is invalid", Err: err, Code: ExitConfig}
	}
	return keys, nil
}

// parseBootstrapKeys parses lines of the form KEY:SECRET or KEY:SECRET:ROLE. Its errors quote nothing, because any part of a
// mistyped line may be the secret.
func parseBootstrapKeys(text string) (keys []bootstrapKey, err error) {
	lines := map[string]int{}
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		f := append(strings.Split(line, ":"), "")
		for j := range f {
			f[j] = strings.TrimSpace(f[j])
		}
		if len(f) < 3 || len(f) > 4 || f[0] == "" || f[1] == "" || strings.ContainsRune(line, 0) {
			return nil, fmt.Errorf("line %d: expected KEY:SECRET or KEY:SECRET:ROLE", i+1)
		}
		k := bootstrapKey{f[0], f[1], strings.ToLower(f[2])}
		switch {
		case k.role == "administrator" || k.role == string(caller.Admin):
			k.role = ""
		case k.role != "" && !caller.Role(k.role).Valid(), caller.Role(k.role) == caller.Backend: // the file has no topics
			return nil, fmt.Errorf("line %d: the role must be administrator, operator, viewer, publisher or provisioner, and a secret cannot contain a colon", i+1)
		}
		if lines[k.id] != 0 {
			return nil, fmt.Errorf("line %d: the key is also on line %d", i+1, lines[k.id])
		}
		keys, lines[k.id] = append(keys, k), i+1
	}
	return keys, nil
}

// namingKeys has the key, or the pattern, with which a configuration creates each kind of credential.
var namingKeys = map[string]string{
	admin.KindAPIKey: bootstrapAppKey + ".id", admin.KindAdminUser: "dashboard.default_user.login",
	"auth_username": "auth.user.$N.username", "auth_clientid": "auth.client.$N.clientid",
}

// confirmRevocation answers admin.AskRevoked.
func (n *Node) confirmRevocation(ctx context.Context, c admin.Credential) (source string, err error) {
	if !n.meta.Sync(ctx) {
		return "", admin.NodeDownError(n.name, raftstore.ErrNoLeader)
	}
	n.access.ApplyLists()
	cfg, pattern := n.Config(), namingKeys[c.Kind]
	if c.Kind == admin.KindAPIKey {
		keys, _ := readBootstrapFile(cfg) // an invalid file creates no key
		if slices.ContainsFunc(keys, func(k bootstrapKey) bool { return k.id == c.Name }) {
			return cfg.Path(bootstrapFileKey), nil
		}
	}
	instances := []string{""}
	if strings.Contains(pattern, "$N") {
		instances = cfg.Instances(pattern)
	}
	for _, instance := range instances {
		if key := strings.Replace(pattern, "$N", instance, 1); cfg.Has(key) && cfg.String(key) == c.Name {
			_, source = cfg.Origin(key)
			return fmt.Sprintf("%s (%s)", source, key), nil
		}
	}
	return "", nil
}
