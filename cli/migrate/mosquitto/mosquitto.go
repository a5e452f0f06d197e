// Package mosquitto reads the files of mosquitto 1.4 to 2.1 into an inventory: mosquitto.conf and the files that it
// refers to, password and ACL files, dynamic-security.json and mosquitto.db.
//
// If a rule has no exact equivalent in Lacewing, or a file cannot be read, clients get fewer permissions and a row of
// the inventory reports it.
package mosquitto

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// Is reports whether path is a mosquitto file, or a directory that contains mosquitto's configuration or database.
func Is(path string) bool {
	_, _, err := identify(path)
	return err == nil
}

// Read reads path and the files that it refers to. table lists Lacewing's configuration keys. Read never modifies the
// source, and fails only if nothing can be read.
func Read(path string, table *config.Table) (*inventory.Inventory, error) {
	file, f, err := identify(path)
	if err != nil {
		return nil, err
	}
	if file, err = filepath.Abs(file); err != nil {
		return nil, err
	}
	r := newReader(filepath.Dir(file), table)
	if err := r.read(file, f); err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return r.inv, nil
}

// reader builds the inventory of one source.
type reader struct {
	inv   *inventory.Inventory
	table *config.Table
	dir   string // directory of the source file
	now   time.Time
	start *startup              // nil for a migration
	rows  map[inventory.Row]int // index in inv.Rows, keyed by the row without its count

	conf      conf
	at        section         // the listener, bridge or line that is being translated
	names     map[string]bool // every username in the password files; true if the user is migrated
	bindings  int             // users that dynamic security binds to a client ID
	policy    *policy         // nil if there are no access rules
	citations *citations      // of inv.Rules
	bridgeIDs map[string]bool // client IDs of the local sessions of mosquitto's own bridges
}

func newReader(dir string, table *config.Table) *reader {
	return &reader{
		inv:   &inventory.Inventory{Broker: "mosquitto", Settings: map[string]string{}, Files: map[string][]byte{}, Paths: map[string]string{}},
		table: table, dir: dir, now: time.Now(),
		rows: map[inventory.Row]int{}, names: map[string]bool{}, bridgeIDs: map[string]bool{}, citations: &citations{},
	}
}

func (r *reader) read(file string, f format) error {
	name := filepath.Base(file)
	if f != formatConf {
		r.elsewhere("this file is only one part of the broker's configuration and data", "use mosquitto.conf as the source, because it refers to all other files", inventory.Settings)
	}
	if f == formatDB {
		r.changed(inventory.Subscriptions, name, 0, "imported without mosquitto's access rules, which mosquitto applied to each delivery",
			"if mosquitto has access rules, use mosquitto.conf as the source; otherwise a subscription may receive messages that the rules withheld")
		return r.database(file)
	}
	text, err := readText(file)
	if err != nil {
		return err
	}
	if f != formatConf {
		return r.readStandalone(name, text, f)
	}
	r.readBroker(name, text)
	return nil
}

// readBroker reads a configuration and all files that it refers to.
func (r *reader) readBroker(name, text string) {
	r.conf.parse(name, text, r.include)
	r.conf.finish()
	r.translate()
}

// translate reads all files that the parsed configuration refers to, and fills the inventory.
func (r *reader) translate() {
	for _, m := range r.conf.misplaced {
		r.missing(inventory.Settings, m.place+": "+m.name, 1, m.why, "")
	}
	r.security()
	r.bridges()
	r.persistence()
	r.limits(r.listeners())
	r.reportUnused()
	r.inv.Complete = true
}

// readStandalone reads a password, ACL or dynamic security file without its configuration.
func (r *reader) readStandalone(name, text string, f format) error {
	switch f {
	case formatPasswords:
		r.passwords(name, text)
	case formatACL:
		r.policy = newPolicy()
		r.aclFile(r.policy, name, text)
	case formatDynsec:
		r.policy = newPolicy()
		if err := r.dynsec(name, text); err != nil {
			return err
		}
	}
	if f != formatACL {
		r.inv.Plugins = []string{authPlugin}
		r.inv.Settings["mqtt.allow_anonymous"] = "false"
		r.set("empty passwords", "auth.user.empty_password", "refuse")
		r.changed(inventory.Settings, "allow_anonymous", 1, "assumed to be false, so that unknown usernames are rejected as in mosquitto", "")
	}
	r.restrictInternalZone()
	if r.policy != nil {
		r.rules(false)
	}
	if r.grantsWideFilters() {
		r.set(name, "zone.external.acl_wide_filters", "on")
		r.set(name, "zone.external.acl_suspend_filters", "on")
	}
	return nil
}
