package migrate

import (
	"hash/crc32"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Prepare returns the options with which a node starts from the files and variables of EMQX 5, if o has any.
func Prepare(keys *config.Table, o config.LoadOptions) config.LoadOptions {
	o, stored := emq.Prepare(keys, o)
	startup := &imports.StartupData{Rules: stored.Rules, Unreadable: stored.Unreadable, Bootstrap: batches(loginParts(&inventory.Inventory{Users: stored.Bootstrap}))}
	if db := stored.Database; db != nil {
		startup.Own, db.Delayed = batches(dataParts(&inventory.Inventory{Delayed: db.Delayed})), nil
		startup.Database = append([]*api.ImportBatch{}, batches(slices.Concat(loginParts(db), dataParts(db)))...)
	}
	startup.AttachTo(o.Translation)
	return o
}

// PrepareMosquitto returns the options with which a node starts from the files of mosquitto.
func PrepareMosquitto(keys *config.Table, o config.LoadOptions, d *mosquitto.Deployment) config.LoadOptions {
	given, _ := config.LoadValid(keys, config.LoadOptions{Environ: o.Environ, Set: o.Set}) // the caller's load reports the errors
	o, inv, isFirst := d.Prepare(keys, o)
	startup := &imports.StartupData{
		FileUsers: make(map[string]raftstore.Credential, len(inv.Users)),
		IsLossy:   slices.Contains(given.List(config.AcceptLossesKey), mosquitto.DatabaseLoss),
	}
	for _, u := range inv.Users {
		p := u.Password
		u.Name = strings.Clone(u.Name) // it would keep the text of the whole file in memory
		c, err := raftstore.ForeignCredential(u.Plugin, u.Name, raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations})
		if err != nil {
			o.Translation.Faults = append(o.Translation.Faults, err)
		}
		c.Version = crc32.ChecksumIEEE([]byte(c.Hash)) // another line ends the logins of the earlier one
		startup.FileUsers[u.Name] = c
	}
	if isFirst {
		startup.Own = append([]*api.ImportBatch{}, batches(dataParts(inv))...)
		startup.Release = d.ReleaseDatabase
	}
	startup.AttachTo(o.Translation)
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
