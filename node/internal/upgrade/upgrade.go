// Package upgrade converts what earlier releases have left in a data directory or in the metadata into ordinary data. It is the only
// code that asks which release has created or served a directory.
//
// A step exists only where today's default could open a node, lose data or split a cluster. Each step can be repeated. A
// step that runs before the checks have passed writes only what earlier releases ignore, so that they still run after a refused start.
//
// To add a question, write a func(Access) error, and add it to steps as check: ifBefore013(...). It returns nil unless the node is affected
// and the operator has not answered, which is usually by stating a key. Its error says what changes, and names the setting for each
// answer. One run of "lacewing config check" and a refused start both report all open questions. The first start that passes raises the
// directory's format, so no question is asked again.
package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// steps are in the order in which they run. Each has one function, whose field says when it runs.
var steps = []struct {
	name     string
	settings func(Directory) (key, value string)    // before the metadata opens; "" stores nothing
	cookie   func(Directory) string                 // likewise
	metadata func(context.Context, *Metadata) error // at a start, a join and a restore, once the cluster has a leader
	check    func(Access) error                     // before the store opens
	advise   func(Access) []string                  // likewise
	keep     func(*config.Config, string) string    // likewise, for each unset key of a running authentication plugin; "" stores nothing
}{
	{name: "keep the emulated release", settings: keepEmulatedRelease},
	{name: "keep ignoring the settings of EMQX 5", settings: keepIgnoringEMQX5},
	{name: "keep a cookie that was misread", cookie: findMisreadCookie},
	{name: "replace a misread admin password", metadata: replaceAdminPassword},
	{name: "replace a misread API secret", metadata: replaceAPISecret},
	{name: "replace misread device passwords", metadata: replaceDevicePasswords},
	{name: "mark inherited settings", metadata: markInherited},
	{name: "ask about topics that no rule matches", check: ifDefaultsWereOpen(checkUnmatchedTopics)},
	{name: "ask about unverified usernames", check: ifDefaultsWereOpen(checkUnverifiedUsernames)},
	{name: "ask about clients without rows", check: checkClientsWithoutRows},
	{name: "ask for subjects in their present spelling", check: ifBefore013(checkEarlierSubjects)},
	{name: "ask about the subjects of a mosquitto.conf", check: ifBefore013(checkMosquittoSubjects)},
	{name: "ask about the options of a mosquitto.conf", check: ifBefore013(checkReassignedOptions)},
	{name: "ask about the listeners of a mosquitto.conf", check: ifBefore013(checkNarrowedListeners)},
	{name: "ask about the answers of an HTTP service", check: ifBefore013(checkHTTPAnswers)},
	{name: "ask about void demands for certificates", check: ifBefore013(checkClientCerts)},
	{name: "ask about default queries for rules", check: ifBefore013(checkDefaultRulesQueries)},
	{name: "ask about sample queries that would return", check: ifBefore013(checkReturningSamples)},
	{name: "ask about the usernames of anonymous clients", check: ifBefore013(checkAnonymousUsernames)},
	{name: "ask about the zone internal", check: ifBefore013(checkInternalZone)},
	{name: "ask about the sample secret of tokens", check: ifBefore013(checkSampleSecret)},
	{name: "ask about the default admin password", check: ifBefore013(checkDefaultPassword)},
	{name: "ask what a script's failure does", check: ifBefore013(checkScripts)},
	{name: "keep refusing clients without a username", keep: keepRefusingWithoutUsername},
	{name: "keep ignoring the names of servers", keep: keepIgnoringHostNames},
	{name: "keep accepting any audience", keep: keepAcceptingAudiences},
	{name: "advise on anonymous clients", advise: ifDefaultsWereOpen(adviseOnAnonymousClients)},
	{name: "advise on sessions", advise: ifDefaultsWereOpen(adviseOnSessions)},
	{name: "advise on login servers", advise: ifDefaultsWereOpen(adviseOnLoginServers)},
	{name: "advise on clients without rows", advise: adviseOnClientsWithoutRows},
	{name: "advise on subjects in the earlier spelling", advise: ifBefore013(adviseOnEarlierSubjects)},
	{name: "advise on the queues of bridges", advise: ifBefore013(adviseOnBridgeQueues)},
}

// SettingsFile, in the data directory, has the settings that the steps have stored. They apply unless the operator sets their keys.
const SettingsFile = "upgrade.json"

// A Directory is a data directory, which need not exist, and the configuration with which a node is about to start from it.
type Directory struct {
	Path   string
	Config *config.Config // without runtime changes, and with the secrets in files still unread
	// HasEMQX5Input means that files or variables of EMQX 5 exist, and that the operator has not said whether they apply.
	HasEMQX5Input bool
}

// Settings returns the stored settings, or else those that the steps derive. It is nil if no step concerns the directory.
func (d Directory) Settings() (settings map[string]string) {
	if text, _ := d.read(SettingsFile); json.Unmarshal([]byte(text), &settings) == nil { // the steps replace a damaged file
		return settings
	}
	if !d.predatesTranslation() { // every release that a step concerns is that old
		return nil
	}
	settings = map[string]string{}
	for _, s := range steps {
		if s.settings == nil {
			continue
		}
		if key, value := s.settings(d); key != "" {
			settings[key] = value
		}
	}
	return settings
}

// StoreSettings persists the result of [Directory.Settings], so that a later change of the configuration is treated as on any node.
func StoreSettings(dir string, settings map[string]string) error {
	if settings == nil {
		return nil
	}
	text, err := json.Marshal(settings)
	path := filepath.Join(dir, SettingsFile)
	if old, _ := os.ReadFile(path); err != nil || string(old) == string(text) { // a file that cannot be read is replaced
		return err
	}
	return atomicfile.WriteFile(path, text, 0o600)
}

// Cookie returns the cookie by which the members know the node, if that is not what the configuration says today.
func (d Directory) Cookie() string {
	for _, s := range steps {
		if s.cookie == nil {
			continue
		}
		if cookie := s.cookie(d); cookie != "" {
			return cookie
		}
	}
	return ""
}

// Metadata is the open metadata of a node, and its configuration in effect.
type Metadata struct {
	Store     *raftstore.Store
	Config    *config.Config
	Overrides config.Overrides
	Log       *slog.Logger
}

// Convert runs the steps that change the metadata. Its error can match [raftstore.ErrNoLeader].
func (m *Metadata) Convert(ctx context.Context) error {
	for _, s := range steps {
		if s.metadata == nil {
			continue
		}
		if err := s.metadata(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}
