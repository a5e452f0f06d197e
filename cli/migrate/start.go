package migrate

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
)

// Prepare returns the options with which a node starts from the files and variables of EMQX 5, if o has any.
func Prepare(keys *config.Table, o config.LoadOptions) config.LoadOptions {
	o, stored := emq.Prepare(keys, o)
	startup := &imports.StartupData{Rules: stored.Rules, Unreadable: stored.Unreadable, Bootstrap: batches(loginParts(&inventory.Inventory{Users: stored.Bootstrap}))}
	if db := stored.Database; db != nil {
		startup.Own, db.Delayed = batches(dataParts(&inventory.Inventory{Delayed: db.Delayed})), nil
		startup.Database = append([]*api.ImportBatch{}, batches(slices.Concat(loginParts(db), dataParts(db)))...)
	}
	o.Translation.Data = startup
	return o
}

func batches(parts []part) (all []*api.ImportBatch) {
	for _, p := range parts {
		for i := 0; i < p.count; {
			var b api.ImportBatch
			i = p.fill(&b, i)
			all = append(all, &b)
		}
	}
	return all
}
