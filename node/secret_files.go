package node

import (
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

// findLiteralCookie returns such a cookie of the data directory, or "". The other members know the node only by that cookie.
func findLiteralCookie(cfg *config.Config) string {
	dir := directoryOf(cfg)
	recorded, _ := os.ReadFile(datadir.Dir{Path: dir.Path}.File(datadir.LiteralCookieFile)) // without it, the metadata decides
	for _, key := range config.CookieKeys {
		cut, _ := cfg.CutSecret(key)
		if text := cmp.Or(cfg.UnreadReference(key), cut); text != "" && text == string(recorded) {
			return text
		}
	}
	return dir.Cookie()
}

// readSecretFiles reads the files that the secrets of cfg name. A cookie whose text can be read as literalCookie gets that value.
func readSecretFiles(cfg *config.Config, literalCookie string) (*config.Config, []error) {
	if literalCookie == "" {
		return cfg.ReadSecretFiles()
	}
	var literal []string
	for _, key := range config.CookieKeys {
		if cut, _ := cfg.CutSecret(key); cut == literalCookie {
			cfg = cfg.WithCutSecret(key)
		} else if cfg.UnreadReference(key) == literalCookie {
			literal = append(literal, key)
		}
	}
	return cfg.ReadSecretFiles(literal...)
}

// withSecrets returns options whose configuration, also after a reload, has the settings of the data directory, the secrets that are
// in files, and the paths of the translated files.
func (o Options) withSecrets(literalCookie string) (Options, error) {
	read := func(cfg *config.Config) (*config.Config, error) {
		dir := directoryOf(cfg)
		cfg, faults := readSecretFiles(WithDirectorySettings(cfg, dir.Path, dir.HasEMQX5Input), literalCookie)
		if len(faults) > 0 {
			return cfg, errors.Join(faults...)
		}
		data := datadir.Dir{Path: dir.Path}
		cfg, err := cfg.WriteTranslatedFiles(data.File(datadir.TranslatedDir))
		if err != nil {
			return cfg, data.Unusable(err)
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
	path := n.data.File(datadir.LiteralCookieFile)
	if text == "" {
		_ = os.Remove(path) // it rarely exists, and the next start tries again
		return
	}
	if err := atomicfile.WriteFile(path, []byte(text), 0o600); err != nil {
		n.log.Warn("cannot record that the cookie is literal", "err", err)
	}
	if !strings.HasPrefix(text, config.FileScheme) {
		n.engine.Alarms().Raise(alarm.CookieIsCut.New("The cookie is only the part of the configured text before its #, because this data directory was used that way. " +
			`It may be easy to guess, and a new node with the same text cannot join. Follow "Changing the cookie" in the maintenance guide. ` +
			"Keep the configured text as the old cookie, and choose a new one without a #."))
		return
	}
	n.engine.Alarms().Raise(alarm.CookieIsPath.New("The cookie is the path of a file and not its content, because this data directory was used that way. " +
		`No new node can join. Follow "Changing the cookie" in the maintenance guide. Keep the configured text as the old cookie, ` +
		"and give the new one in LACEWING_NODE__COOKIE_FILE or under another path."))
}

// adviseOnCookie says why the members may reject a cookie that they are configured with too. It returns "" if there is no such reason.
func adviseOnCookie(cfg *config.Config) string {
	if cut, fromEMQX := cfg.CutSecret("node.cookie"); cut == "" || !fromEMQX {
		return ""
	}
	return "If the other nodes have the alert cookie_is_cut, they use only the part of the cookie before its #. " +
		`Give this node only that part, and then follow "Changing the cookie" in the maintenance guide.`
}
