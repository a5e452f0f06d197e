package emq

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// reader builds the inventory of one source.
type reader struct {
	inventory.Inventory
	table *config.Table
	now   time.Time
	major int       // EMQ's major version; 0 until it is known
	all   []*reader // the readers of all of the broker's sources; set when they have been read

	fetched   bool   // the source is the REST API
	isAtStart bool   // a node starts from the source, and so matches wildcards as EMQX 5 does
	mqtt      string // HOST:PORT of the plain MQTT listener that the API reports
	loneRules string // the text of the source, if it is an ACL file

	rows          map[inventory.Row]*tally // keyed by the row without its count
	order         []inventory.Row
	seen          map[[2]string]bool // users, admins and API keys already added, by category and name
	dbRules       []dbRule
	listSummaries []ruleSummary // of the rules in AccessLists
	// sqlRules and resources belong to the rule engine, and have the fields that they have in an export.
	sqlRules, resources []object
	stored              bool // the database or an export has been read

	etc           string          // the configuration directory; empty if the source has none
	dirs          []string        // directories whose files must all appear in a row
	used, entered map[string]bool // paths that appear in a row, and their parent directories
	origins       map[string]setting
	logins        map[string]string // settings that define users and API keys
	hints         map[string]string // settings that only affect how the source is read

	plugins       map[string]bool // Lacewing's plugins
	loaded        []string        // EMQ's loaded plugins, in EMQ's order
	listed        bool            // the source lists the loaded plugins
	modulesListed bool            // the source lists the loaded modules
	noRuleFile    bool            // EMQ does not use acl.conf
	lostAuth      []string        // authentication settings and plugins that cannot be migrated
	lostACL       []string        // access rules and plugins that cannot be migrated
	lostChecks    []string        // keys that cannot be migrated, and without which a listener must stay off
}

func newReader(table *config.Table) *reader {
	return &reader{
		Settings: map[string]string{}, Files: map[string][]byte{}, Queues: map[string]inventory.Queue{},
		table: table, now: time.Now(), rows: map[inventory.Row]*tally{}, seen: map[[2]string]bool{},
		used: map[string]bool{}, entered: map[string]bool{}, plugins: pluginsOf(table),
		origins: map[string]setting{}, logins: map[string]string{}, hints: map[string]string{},
	}
}

func brand(major int) string {
	return cmp.Or(map[int]string{3: "EMQ X", 4: "EMQX", 5: "EMQX"}[major], "EMQ")
}

func (r *reader) release() config.Release {
	if r.major == 2 {
		return config.Release2
	}
	return config.Release3
}

// noteLostAuth records that something which may have rejected clients cannot be migrated.
func (r *reader) noteLostAuth(what string) { r.lostAuth = append(r.lostAuth, what) }

// noteLostACL records that something which may have denied topics cannot be migrated.
func (r *reader) noteLostACL(what string) { r.lostACL = append(r.lostACL, what) }

// failClosed ensures that the node is not more permissive than EMQ was.
func (r *reader) failClosed() {
	for _, key := range r.lostChecks {
		owner := strings.TrimSuffix(key, "."+lastLevel(key))
		if k, _, _ := r.table.Lookup(owner); k.Type == config.Address && cmp.Or(r.Settings[owner], k.Default) != "off" {
			r.forceSetting(owner, "off", changed("listener disabled, because its "+lastLevel(key)+" cannot be migrated", "resolve that setting, then enable the listener").asMissing())
		}
	}
	var lostAuth, lostACL []string // of all sources, because any of them may take precedence
	for _, o := range r.all {
		lostAuth, lostACL = append(lostAuth, o.lostAuth...), append(lostACL, o.lostACL...)
	}
	if len(lostAuth) > 0 {
		f := changed("set to false, because the following may have rejected clients and cannot be fully migrated: "+enumerate(lostAuth), "set up a replacement before you allow anonymous clients")
		f.missing = r.Settings["mqtt.allow_anonymous"] == "true"
		r.forceSetting("mqtt.allow_anonymous", "false", f)
		for _, key := range sorted(r.Settings) {
			if lastLevel(key) == "allow_anonymous" && key != "mqtt.allow_anonymous" {
				r.forceSetting(key, "false", f)
			}
		}
		if _, set := r.Settings["zone.internal.allow_anonymous"]; !set { // the node may have its own value
			r.forceSetting("zone.internal.allow_anonymous", "false", f)
		}
	}
	if !r.anySource(func(o *reader) bool { return o.Settings["mqtt.allow_anonymous"] != "" }) && slices.ContainsFunc(r.Plugins, plugins.Protects) {
		r.forceSetting("mqtt.allow_anonymous", "false", changed("set to false, because an authentication plugin is loaded and this source does not include the setting", "add EMQ's configuration as a source"))
	}
	if len(lostACL) > 0 && (r == r.all[0] || r.FirstRules != "") {
		r.FirstRules = denyAll + r.FirstRules
		r.list(inventory.Rules, "{deny, all}", changed("added as the first rule, because the following may have denied topics and cannot be fully migrated: "+enumerate(lostACL),
			"replace this rule with equivalent access rules").asMissing())
	}
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
