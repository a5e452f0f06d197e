package node

import (
	"errors"
	"os"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// literalCookieFile has the text file://PATH while the node uses that text as a cookie. The metadata shows that only until the
// leader has a new cookie, but the other nodes need the old one until the change is complete.
const literalCookieFile = "cookie.literal"

var cookieKeys = []string{"node.cookie", "node.alternate_cookie"}

// findLiteralCookie returns the text file://PATH if an earlier release has used it as the cookie of this directory, and cfg still
// has it. The other members know the node only by that text.
func (d dataDir) findLiteralCookie(cfg *config.Config) string {
	recorded, _ := os.ReadFile(d.file(literalCookieFile)) // without it, the metadata decides
	for _, key := range cookieKeys {
		text := cfg.UnreadReference(key)
		if text != "" && (text == string(recorded) || d.hasMetadata() && raftstore.HasSharedSecret(d.path, []byte(text))) {
			return text
		}
	}
	return ""
}

// readSecretFiles reads the files that the secrets of cfg name, except for a cookie that is literalCookie.
func readSecretFiles(cfg *config.Config, literalCookie string) (*config.Config, []error) {
	isRead := func(key string) bool { return literalCookie == "" || cfg.UnreadReference(key) != literalCookie }
	return cfg.ReadSecretFiles(slices.DeleteFunc(slices.Clone(cookieKeys), isRead)...)
}

// withSecrets returns options whose configuration, also after a reload, has the secrets that are in files, and the paths of the
// translated files.
func (o Options) withSecrets(literalCookie string) (Options, error) {
	read := func(cfg *config.Config) (*config.Config, error) {
		cfg, faults := readSecretFiles(cfg, literalCookie)
		if len(faults) > 0 {
			return cfg, errors.Join(faults...)
		}
		data := dataDir{cfg.String("node.data_dir")}
		cfg, err := cfg.WriteTranslatedFiles(data.file(translatedDir))
		if err != nil {
			return cfg, data.unusable(err)
		}
		return cfg, nil
	}
	if load := o.Load; load != nil {
		o.Load = func() (*config.Config, error) {
			cfg, err := load()
			if err != nil {
				return nil, err
			}
			return read(cfg)
		}
	}
	var err error
	o.Config, err = read(o.Config)
	return o, err
}

// reportLiteralCookie records a literal cookie for the next start and raises its alarm, or deletes the record.
func (n *Node) reportLiteralCookie(text string) {
	path := n.data.file(literalCookieFile)
	if text == "" {
		_ = os.Remove(path) // it rarely exists, and the next start tries again
		return
	}
	if err := atomicfile.WriteFile(path, []byte(text), 0o600); err != nil {
		n.log.Warn("cannot record that the cookie is literal", "err", err)
	}
	n.engine.Alarms().Raise(alarm.CookieIsPath.New("The cookie is the path of a file and not its content, because an earlier release has used it that way. " +
		`Follow "Changing the cookie" in the maintenance guide, and give the new cookie in LACEWING_NODE__COOKIE_FILE or under another path.`))
}
