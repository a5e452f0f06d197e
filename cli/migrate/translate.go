package migrate

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// OwnFile is the name of the configuration file that a translation writes.
const OwnFile = "lacewing.conf"

// WriteTranslation writes the configuration of EMQX 5 in o as Lacewing's own files: into dir, or to stdout if dir is "". It replaces no
// file. The notices go to stderr.
func WriteTranslation(o config.LoadOptions, dir string, stdout, stderr io.Writer) error {
	given, _ := config.LoadValid(table(), config.LoadOptions{Environ: o.Environ, Set: o.Set}) // the load below reports the errors
	// A stated release must stay.
	if mode := given.String(config.EMQX5Key); mode == "auto" || mode == "off" {
		o.Set = append(slices.Clip(o.Set), config.EMQX5Key+"=on")
	}
	o = Prepare(table(), o)
	cfg, err := config.Load(table(), o)
	if err != nil {
		return err
	}
	isGiven := func(s config.Setting) bool { return s.Source != config.DefaultOfEMQX5 }
	if len(o.Translation.Files) == 0 && !slices.ContainsFunc(o.Translation.Settings, isGiven) {
		return errors.New("found no mosquitto.conf, and no file or variable of EMQX 5; give the path of mosquitto.conf or emqx.conf")
	}
	o.Translation.Settings = append(o.Translation.Settings, originalDefaults(cfg)...)
	files, notices := ownFiles(o.Translation)
	for _, notice := range append(cfg.Notices(), notices...) {
		fmt.Fprintln(stderr, "lacewing:", notice)
	}
	if dir == "" {
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if _, err := fmt.Fprintf(stdout, "==> %s <==\n%s\n", name, files[name]); err != nil {
				return err
			}
		}
		return nil
	}
	return writeFiles(dir, files, func(string) bool { return true }, nil, stdout) // they may have secrets
}

// writeFiles writes all files into dir or none, and prints their paths. It replaces no file. give, which may be nil, is called for each
// private file and for its directory.
func writeFiles(dir string, files map[string][]byte, isPrivate func(name string) bool, give func(path string) error, stdout io.Writer) error {
	names := slices.Sorted(maps.Keys(files))
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("%s exists; choose an empty directory with --output", filepath.Join(dir, name))
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("%w; choose another directory with --output", err)
	}
	write := func(name string) error {
		path := filepath.Join(dir, name)
		if !isPrivate(name) {
			return atomicfile.WriteFile(path, files[name], 0o644)
		}
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), atomicfile.WriteFile(path, files[name], 0o600))
		if err != nil || give == nil {
			return err
		}
		return errors.Join(give(filepath.Dir(path)), give(path))
	}
	for i, name := range names {
		if err := write(name); err != nil {
			for _, written := range names[:i+1] {
				_ = os.Remove(filepath.Join(dir, written)) // the next attempt names what is left
			}
			return err
		}
	}
	for _, name := range names {
		fmt.Fprintln(stdout, filepath.Join(dir, name))
	}
	return nil
}

// originalDefaults returns the defaults of EMQX that a node with Lacewing's own files has to be told.
func originalDefaults(cfg *config.Config) (all []config.Setting) {
	for _, v := range cfg.Values() {
		isUsed := v.Row.Plugin == "" || cfg.ListsPlugin(v.Row.Plugin)
		if v.Row.Original != "" && v.Origin == config.OriginDefault && isUsed {
			all = append(all, config.Setting{Key: v.Key, Value: v.Text})
		}
	}
	all = append(all, config.Setting{Key: config.MatchDollarKey, Value: "off"})
	if origin, _ := cfg.Origin(config.ACLFileKey); origin == config.OriginDefault {
		all = append(all, config.Setting{Key: config.ACLFileKey, Content: []byte(accesslist.StyleOf(cfg).BuiltIn)})
	}
	return all
}

// sqlComment matches a string or a comment in a statement.
var sqlComment = lazyregexp.New(`'[^']*'|"[^"]*"|--.*`)

// ownFiles returns the files by name, and what they cannot express.
func ownFiles(t *config.Translation) (files map[string][]byte, notices []string) {
	files = map[string][]byte{}
	text := "# Translated from the configuration of EMQX 5. With this line, the node ignores EMQX's files.\n" + config.EMQX5Key + " = off\n"
	section := ""
	for _, s := range slices.SortedFunc(slices.Values(t.Settings), func(a, b config.Setting) int { return strings.Compare(a.Key, b.Key) }) {
		switch {
		case s.Content != nil && s.Key == config.ACLFileKey:
			s.Value, files["acl.conf"] = "acl.conf", s.Content
		case s.Content != nil:
			s.Value, files[s.Key+".pem"] = s.Key+".pem", s.Content
		case strings.Contains(s.Value, "\n") && strings.HasSuffix(s.Key, ".sql"):
			s.Value = sqlComment().ReplaceAllStringFunc(s.Value, func(token string) string {
				if token[0] == '-' {
					return ""
				}
				return token
			})
		case strings.Contains(strings.TrimSpace(s.Value), "\n"):
			notices = append(notices, s.Key+": its line breaks have become spaces, because a value in "+OwnFile+" has one line")
		}
		if first, _, _ := strings.Cut(s.Key, "."); first != section {
			text, section = text+"\n", first
		}
		text += s.Key + " = " + lineBreak().ReplaceAllString(strings.TrimSpace(s.Value), " ") + "\n"
	}
	if startup := imports.StartupDataOf(t); startup.HasDatabase() || len(startup.Bootstrap) > 0 {
		notices = append(notices, "the files have no users; a node that has started from EMQX's files keeps them, and lacewing ctl users import reads a bootstrap file")
	}
	notices = append(notices, "with these files, the rules of users come before the ACL file")
	files[OwnFile] = []byte(text)
	return files, notices
}

var lineBreak = lazyregexp.New(`\s*\n\s*`)
