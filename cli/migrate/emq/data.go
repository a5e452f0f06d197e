package emq

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/mnesia"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// databases returns the Mnesia directories under dir, which may be data, data/mnesia or data/mnesia/NODE.
func databases(dir string) []string {
	lacks := func(dir string) bool {
		return !isDir(dir) || !slices.ContainsFunc(entries(dir), func(path string) bool { return mnesia.IsDataFile(filepath.Base(path)) })
	}
	if !lacks(dir) {
		return []string{dir}
	}
	return slices.DeleteFunc(slices.Concat(entries(filepath.Join(dir, "mnesia")), entries(dir)), lacks)
}

// readDataDir reads a data directory. If that holds the databases of several nodes, it reads the configured node's
// database, or else the most recently modified one.
func (r *reader) readDataDir(dir string) error {
	if all := databases(dir); len(all) > 0 {
		chosen := slices.MaxFunc(all, func(a, b string) int { return written(a).Compare(written(b)) })
		if i := slices.IndexFunc(all, func(d string) bool { return filepath.Base(d) == r.hints["node.name"] }); i >= 0 {
			chosen = all[i]
		}
		for _, other := range all {
			if r.markUsed(other) != chosen {
				r.list(inventory.Other, filepath.Base(other), left("the database of a node other than "+filepath.Base(chosen), "if you need it, add its directory with --with"))
			}
		}
		db, err := mnesia.Read(os.DirFS(chosen))
		if err != nil {
			return err
		}
		if err := r.readDatabase(db); err != nil {
			return err
		}
		r.count(inventory.Other, "data directory", 1, copyOf(written(chosen).UTC().Format(time.RFC3339)))
		if above := filepath.Dir(chosen); filepath.Base(above) == "mnesia" {
			dir = filepath.Dir(above)
		}
	}
	r.readPluginLists(filepath.Join(dir, "loaded_plugins"), filepath.Join(dir, "loaded_modules"))
	return nil
}

func written(dir string) (last time.Time) {
	for _, path := range entries(dir) {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

func (r *reader) readDatabase(db *mnesia.Database) error {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return db.Tables[name] != nil })
	}
	switch {
	case has("cluster_rpc_commit", "emqx_authn_mnesia", "mria_schema"):
		return errEMQX5
	case has("emqx_user", "emqx_acl", "emqx_mod_delayed", "emqx_channel_registry", "emqx_activated_alarm"):
		r.major = 4
	case has("mqtt_route", "mqtt_retained", "mqtt_auth_username", "mqtt_auth_clientid"):
		r.major = 2
	case has("emqx_route") || has(sorted(tables)...):
		r.major = cmp.Or(r.major, 3)
	case r.etc == "" && len(db.Damaged) > 0:
		name := sorted(db.Damaged)[0]
		return fmt.Errorf("no EMQ table can be read: %s: %w", name, db.Damaged[name])
	case r.etc == "":
		return errNoEMQ
	}
	r.stored = true
	for _, name := range sorted(db.Tables) {
		r.readTable(name, db.Tables[name])
	}
	for _, kind := range []inventory.Kind{inventory.Users, inventory.Admins, inventory.Applications, inventory.Bans, inventory.Delayed} {
		if len(db.Damaged) == 0 && (r.major > 2 || kind == inventory.Users) {
			if !slices.ContainsFunc(r.order, func(row inventory.Row) bool { return row.Kind == kind }) {
				r.markComplete(kind, "no table")
			}
		}
	}
	const again = "copy the directory again after a graceful shutdown"
	for _, name := range sorted(db.Damaged) {
		r.list(inventory.Other, name, missing("records may be missing or out of date: "+db.Damaged[name].Error(), again))
		if strings.HasPrefix(name, "emqx_acl") || name == mnesia.Schema && has("emqx_acl") {
			r.noteLostACL(name)
		}
	}
	if db.Open {
		r.count(inventory.Other, "LATEST.LOG", 0, left("the node was running or had been killed, so the last few seconds of changes may be missing", again))
	}
	for _, name := range db.Others {
		r.list(inventory.Other, name, unused)
	}
	return nil
}

func (r *reader) readTable(name string, t *mnesia.Table) {
	records := t.Records()
	switch shape, known := tables[name]; {
	case known && t.InMemory && len(records) == 0:
		r.count(shape.kind, name, 0, elsewhere("the table is in memory only", withAPI))
	case known:
		if shape.kind != inventory.Rules { // the table lacks the rules in acl.conf
			r.markComplete(shape.kind, name)
		}
		for _, record := range records {
			if len(record) == shape.size {
				shape.take(r, name, record)
				continue
			}
			r.count(shape.kind, name, 1, malformed)
			if shape.kind == inventory.Rules {
				r.noteLostACL(name)
			}
		}
	case len(records) == 0:
		r.list(inventory.Other, name, left("tables with no records on disk", ""))
	case name == "emqx_rule":
		for _, record := range records {
			r.ruleRecord(name, record)
		}
	case name == "emqx_resource":
		for _, record := range records {
			r.resourceRecord(record)
		}
	default:
		r.count(inventory.Other, name, len(records), left("a table that the migration does not use", ""))
	}
}
