package migrate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
	"github.com/lacewing-mqtt/lacewing/node"
)

// This file writes what a start from a mosquitto.conf has in memory as Lacewing's own files.

// DefaultOutput is the directory for those files, beside mosquitto.conf. It is no include_dir of mosquitto, and no data directory.
const DefaultOutput = "lacewing-config"

const (
	privateDir   = "private/"
	ownUsersFile = privateDir + "users.csv"
)

// TranslateMosquitto writes the files for the mosquitto.conf in o into dir, and prints the remaining differences to stderr. give passes a
// private file to the node that has the given data directory and system user.
func TranslateMosquitto(o config.LoadOptions, dir string, give func(path, dataDir, user string) error, stdout, stderr io.Writer) error {
	d := &mosquitto.Deployment{File: o.File}
	cfg, err := config.Load(table(), PrepareMosquitto(table(), o, d))
	if err != nil {
		return err
	}
	data := imports.StartupDataOf(cfg.Translation())
	if data.HasRecords() && !data.IsLossy {
		return fmt.Errorf("the sessions and messages of mosquitto.db would be left behind; stop mosquitto, run \"lacewing start -c %s\" once, and repeat this command "+
			"(to leave them behind, set LACEWING_COMPAT__ACCEPT_LOSSES=%s)", shell.Quote(o.File), mosquitto.DatabaseLoss)
	}
	isStated := dir != ""
	dir, dirErr := filepath.Abs(cmp.Or(dir, filepath.Join(filepath.Dir(o.File), DefaultOutput)))
	dataDir, err := filepath.Abs(cfg.String("node.data_dir"))
	source, sourceErr := filepath.Abs(o.File)
	if err = errors.Join(dirErr, err, sourceErr); err != nil {
		return err
	}
	if node.IsInImage() {
		if err := readMounts().checkOutput(o, dir, isStated, dataDir); err != nil {
			return err
		}
	}
	w := ownWriter{values: map[string]string{}, files: map[string][]byte{}}
	if err := errors.Join(w.addSettings(cfg.Translation().Settings), w.addUsers(data, cfg.Mosquitto().HasPasswords)); err != nil {
		return err
	}
	w.values["node.data_dir"] = dataDir
	user := cmp.Or(cfg.String(config.UserKey), d.User())
	if node.IsInImage() {
		user = cmp.Or(user, mosquitto.DefaultUser)
	}
	if user != "" {
		w.values[config.UserKey] = user
	}
	w.files[OwnFile] = w.format()
	w.files[config.SourcesFile], _ = json.Marshal(config.TranslationRecord{File: source, Sources: cfg.Mosquitto().Sources}) // strings are always valid
	w.files[privateDir+".gitignore"] = []byte("*\n")
	if err := writeFiles(dir, w.files, isPrivate, func(path string) error { return give(path, dataDir, user) }, stdout); err != nil {
		return err
	}
	for _, notice := range slices.Concat(cfg.Notices(), w.notices, listDifferences(cfg, o.Environ)) {
		fmt.Fprintln(stderr, "lacewing:", notice)
	}
	_, err = fmt.Fprintf(stdout, "Stop the node, and start it with the same variables and this command:\n  lacewing start -c %s\n", shell.Quote(filepath.Join(dir, OwnFile)))
	return err
}

func isPrivate(name string) bool { return strings.HasPrefix(name, privateDir) }

// ownWriter collects the values of lacewing.conf, and the files that they name.
type ownWriter struct {
	values  map[string]string
	files   map[string][]byte // by their paths below the output directory
	notices []string
}

// addSettings adds translated settings. It fails for a value that Lacewing's syntax would change or refuse.
func (w *ownWriter) addSettings(settings []config.Setting) error {
	var check config.LoadOptions
	for _, s := range settings {
		if s.Value != strings.TrimSpace(s.Value) {
			return &config.Fault{Source: s.Source, Key: s.Key, Reason: "the value begins or ends with white space, which " + OwnFile + " cannot express"}
		}
		name := ""
		switch k, _, _ := table().Lookup(s.Key); {
		case s.Key == config.ACLFileKey:
			name = "acl.conf"
		case s.Content != nil:
			name = privateDir + s.Key + ".pem"
			w.notices = append(w.notices, s.Key+" names a copy, which later changes of the original files do not reach")
		case k.Type == config.SecretT && s.Value != "":
			w.files[privateDir+s.Key] = []byte(s.Value + "\n")
			w.values[s.Key] = config.FileScheme + privateDir + s.Key
		default:
			w.values[s.Key] = s.Value
		}
		if name != "" {
			w.values[s.Key], w.files[name] = name, s.Content
		}
		check.Set = append(check.Set, s.Key+"="+cmp.Or(name, s.Value))
	}
	if _, err := config.Load(table(), check); err != nil {
		return fmt.Errorf("%s cannot express a value: %w", OwnFile, err)
	}
	return nil
}

// addUsers adds the file from which the next start imports the users.
func (w *ownWriter) addUsers(data *imports.StartupData, hasPasswords bool) error {
	if !hasPasswords && len(data.FileUsers) > 0 { // the file would load the plugin that checks passwords
		w.notices = append(w.notices, "the users are left out, because all listeners take usernames from certificates")
	}
	if !hasPasswords {
		return nil
	}
	var text bytes.Buffer
	_ = userfile.WriteCSV(&text, userfile.Usernames, func(yield func(userfile.User) bool) { // a buffer never fails
		for _, name := range slices.Sorted(maps.Keys(data.FileUsers)) {
			if !yield(userfile.User{Name: name, Hash: data.FileUsers[name].HashText()}) {
				return
			}
		}
	})
	users, err := imports.ParseUserFile(ownUsersFile, text.Bytes())
	if err != nil {
		return fmt.Errorf("a node could not import the users: %w", err)
	}
	for _, u := range users {
		if u.Hash != data.FileUsers[u.ID].Hash {
			return fmt.Errorf("%s cannot express the user %q", ownUsersFile, u.ID)
		}
	}
	w.values[config.UserImportKey], w.files[ownUsersFile] = ownUsersFile, text.Bytes()
	return nil
}

// sections are the parts of lacewing.conf. A key belongs to the first one whose prefix it has.
var sections = [][2]string{
	{"node.", "The node"}, {"listener.", "Listeners"}, {"auth.", "Logins"}, {"mqtt.", "Access rules, users and limits"},
	{"zone.", "Zones, which have the settings for the clients of their listeners"}, {"bridge.", "Bridges"}, {"", "Other settings"},
}

// format returns lacewing.conf. The first line of each key has the beginning of its description.
func (w *ownWriter) format() []byte {
	var text bytes.Buffer
	text.WriteString("# Translated from mosquitto's configuration. \"lacewing config reference\" describes all keys.\n")
	text.WriteString("# A comment needs its own line. A relative path begins at the directory of this file.\n")
	keys, isDescribed := slices.Sorted(maps.Keys(w.values)), map[string]bool{}
	for _, s := range sections {
		heading := "\n## " + s[1] + "\n"
		keys = slices.DeleteFunc(keys, func(key string) bool {
			if !strings.HasPrefix(key, s[0]) {
				return false
			}
			text.WriteString(heading)
			heading = ""
			k, _, _ := table().Lookup(key)
			if summary, _, _ := strings.Cut(k.Doc, ". "); !isDescribed[summary] {
				fmt.Fprintf(&text, "\n# %s.\n", strings.TrimSuffix(summary, "."))
				isDescribed[summary] = true
			}
			if key == config.UserImportKey {
				text.WriteString("# Keep this line, which also loads the plugin that checks passwords. The file may be deleted after the first start.\n")
			}
			fmt.Fprintln(&text, strings.TrimSpace(key+" = "+w.values[key]))
			return true
		})
	}
	return text.Bytes()
}

// listDifferences says how a node with the new files differs from one with mosquitto's.
func listDifferences(cfg *config.Config, environ []string) (all []string) {
	add := func(applies bool, text string) {
		if applies {
			all = append(all, "with the new files, "+text)
		}
	}
	m := cfg.Mosquitto()
	add(m.HasPasswords, "the password file has no effect; manage the users with lacewing ctl users, the console or the API")
	add(m.HasPasswords, `a wrong password gets the reason code "bad user name or password" instead of "not authorized"`)
	add(true, `SIGHUP reloads only acl.conf and the certificates; "lacewing ctl reload configuration" reloads `+OwnFile)
	add(m.IsVolatile, "a start no longer deletes the sessions and retained messages, as it did for persistence false")
	add(m.LogFile != "", "the log goes only to standard output, and not to "+m.LogFile)
	add(m.PIDFile != "", "the node does not write "+m.PIDFile)
	add(slices.ContainsFunc(environ, func(v string) bool { return strings.HasPrefix(v, "EMQ") }),
		"the variables that begin with EMQ apply, and could open the node; remove them")
	add(cfg.String("dashboard.listener.http") == "off", "the console stays off until you change dashboard.listener.http in "+OwnFile)
	add(cfg.String("cluster.listen") == "off", "the cluster port stays off until you change cluster.listen in "+OwnFile)
	return all
}
