package emq

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// Source is a path or the address of a REST API.
type Source struct {
	// Path is a configuration directory or file, an ACL file, a data directory (data, data/mnesia or data/mnesia/NODE),
	// an installation directory with etc and data, or an export.
	Path string
	// API has the form http(s)://user:secret@host:port[/prefix]. The API version is detected, unless the address ends in
	// one such as /api/v2.
	API *url.URL
}

// Options change what is read from the API of EMQX 5.
type Options struct {
	Export       bool // have the broker write an export, and read and delete it
	SessionsOnly bool // read no messages, rules or accounts
}

// ReadAll reads the sources of one broker, and returns an inventory for each. The sources of EMQX 5 are layers of one
// configuration, so their first inventory has everything. table lists Lacewing's configuration keys. mqtt is the
// HOST:PORT of a plain MQTT listener from which retained messages can be read, or empty. ReadAll fails only if nothing
// can be read from a source, or if ctx ends.
func ReadAll(ctx context.Context, sources []Source, table *config.Table, o Options) (all []*inventory.Inventory, mqtt string, err error) {
	five, firstOfFive := newReader5(table, o), -1
	var readers []*reader
	for i, s := range sources {
		r := newReader(table)
		if s.API != nil {
			err = r.fetch(ctx, s.API, five)
		} else {
			err = r.read(s.Path, five)
		}
		if err != nil {
			return nil, "", err
		}
		all = append(all, &r.Inventory)
		if r.major != 5 {
			readers = append(readers, r)
		} else {
			all[i] = new(inventory.Inventory)
			if firstOfFive < 0 {
				firstOfFive = i
			}
		}
		if mqtt == "" {
			mqtt = r.mqtt
		}
	}
	if firstOfFive >= 0 {
		for _, r := range readers {
			if r.loneRules == "" {
				return nil, "", errors.New("the sources belong to different releases: one to EMQX 5, and one to an earlier release")
			}
			five.aclText, r.Inventory = &r.loneRules, inventory.Inventory{}
		}
		all[firstOfFive], err = five.finish(ctx)
		return all, "", err
	}
	if o.Export {
		return nil, "", errNoExport
	}
	finishAll(readers)
	return all, mqtt, nil
}

var errNoExport = errors.New("--export needs the REST API of EMQX 5 as a source")

// read reads the source at path. If it belongs to EMQX 5, it goes to five.
func (r *reader) read(path string, five *reader5) error {
	whole, err := filepath.Abs(path)
	if err == nil && isDir(whole) {
		err = r.readDirectory(whole)
	} else if err == nil {
		err = r.readPath(whole)
	}
	if errors.Is(err, errEMQX5) {
		r.major, err = 5, five.readSource(whole)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// finishAll runs the steps that need all sources. Each step ends for all readers before the next begins, because a
// reader asks the others for what its own source lacks.
func finishAll(readers []*reader) {
	for _, r := range readers {
		r.all = readers
	}
	for _, step := range []func(*reader){
		(*reader).finishSettings, (*reader).finishPlugins, (*reader).setFormats,
		(*reader).finishDBRules, (*reader).reviewRules, (*reader).finishSQLRules,
		(*reader).addMissingKinds, // before finishLogins, because the users in configuration files are not a complete list
		(*reader).finishLogins, (*reader).reportLackingSources, (*reader).failClosed, (*reader).finishRows,
	} {
		for _, r := range readers {
			step(r)
		}
	}
}

// anySource reports whether a condition holds for any source of the broker, including this one.
func (r *reader) anySource(is func(*reader) bool) bool { return slices.ContainsFunc(r.all, is) }

func hasConfiguration(r *reader) bool { return r.etc != "" }
func hasDatabase(r *reader) bool      { return r.stored }
func hasPluginList(r *reader) bool    { return r.listed }
func isAPI(r *reader) bool            { return r.fetched }

// isLoaded reports whether any source lists a plugin as loaded.
func (r *reader) isLoaded(name string) bool {
	return r.anySource(func(o *reader) bool { return slices.Contains(o.loaded, name) })
}

// reportLackingSources adds rows for what the configuration refers to and no source provides.
func (r *reader) reportLackingSources() {
	if r.hints[pluginListKey] != "" && !r.anySource(hasPluginList) {
		r.list(inventory.Plugins, "loaded_plugins", open("the file was not found, so it is unknown which plugins check logins and topics", withData))
	}
	if r.hints[moduleListKey] != "" && !r.anySource(func(o *reader) bool { return o.modulesListed }) {
		f := left("the file was not found, so modules such as emqx_mod_subscription stay off", withAPI)
		f.missing = r.Settings["module.subscription.1.topic"]+r.Settings["module.rewrite.rule.1"] != ""
		r.list(inventory.Plugins, "loaded_modules", f)
	}
	hasUsers := r.isLoaded("auth_username") || r.isLoaded("auth_clientid") || r.isLoaded("auth_mnesia")
	if r.Complete && hasUsers && !r.anySource(hasDatabase) && r.Settings["mqtt.allow_anonymous"] == "true" {
		r.count(inventory.Users, "stored device passwords", 0, open("without them, a stored user is accepted as anonymous with any password", withData))
	}
}
