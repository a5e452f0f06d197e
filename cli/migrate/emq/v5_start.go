package emq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/mnesia"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node"
)

// This file finds the configuration of EMQX 5 when a node starts, and decides whether it applies. The translation is the one that a
// migration uses. It reads EMQX's files and never writes them.

// Stored is what a node imports when it starts from the configuration of EMQX 5.
type Stored struct {
	Database   *inventory.Inventory // the records of EMQX's database; nil if there is none, or if the node has dealt with it
	Rules      string               // all access rules in text form, if some of them come from that database
	Unreadable error                // why the database cannot be imported
	Bootstrap  []inventory.User     // the users of the authenticator's bootstrap file
}

// start is the state of one call of [Prepare].
type start struct {
	config.Translation
	Stored
	table   *config.Table
	environ map[string]string
	own     *config.Config // what the node would load without the translation
	mode    string         // the value of compat.emqx5_config
	etc     string
	main    string // emqx.conf, if it is in HOCON
	data    string // EMQX's data directory

	// The input of EMQX 5: the files, including a database, and the variables that no earlier release has.
	files, variables []string
	directory        node.DirectoryState

	hasEarlierFiles bool              // the node reads a main file or plugin files of EMQ 2 or 3
	statesOff       bool              // the operator has turned the translation off, and not an upgrade
	ignoresEarlier  bool              // no variable of an earlier release can have protected the data directory, so none applies
	hasRules        bool              // acl.conf has the syntax of EMQX 5
	paths           map[string]string // of the certificates and keys that are files, by Lacewing's key
}

// statesRelease reports whether the operator or the image says which release of EMQX the node replaces.
func (s *start) statesRelease() bool { return config.IsEMQXRelease(s.mode) }

func (s *start) fault(source, key, reason string) {
	s.Faults = append(s.Faults, &config.Fault{Source: source, Key: key, Reason: reason})
}

// Prepare returns the options with which [config.Load] applies the files and variables of EMQX 5, if o has any. Errors become
// faults of that load.
func Prepare(table *config.Table, o config.LoadOptions) (config.LoadOptions, Stored) {
	s := &start{table: table, environ: map[string]string{}, paths: map[string]string{}}
	for _, v := range o.Environ {
		name, text, _ := strings.Cut(v, "=")
		s.environ[name] = strings.TrimSuffix(text, "\r") // an environment file may have Windows line endings
	}
	o = o.ReadingOnce()
	isEarlier := s.findMain(&o)
	var faults []error
	s.own, faults = config.LoadValid(table, o)
	s.mode = s.own.String(config.EMQX5Key)
	if s.statesRelease() && s.main == "" && s.takeStatedMain(&o) {
		isEarlier = false
		s.own, faults = config.LoadValid(table, o)
	}
	if isEarlier && len(faults) > 0 && isOfEMQX4(table, s.own.File()) {
		s.fault(s.own.File(), "", "this is the configuration of EMQX 4, from which a node cannot start; start the node without this file, "+
			`and import it with "lacewing migrate run `+shell.Quote(filepath.Dir(s.own.File()))+`" (see docs/guides/migration.md)`)
		return config.LoadOptions{Translation: &s.Translation}, Stored{}
	}
	o.Translation = &s.Translation
	v := newReader5(table, Options{})
	v.start, v.etc, v.variables = s, s.etc, variables5(s.environ)
	s.files, s.variables = s.findFiles(v), s.findVariables(v)
	s.hasEarlierFiles = isEarlier || o.File == "" && s.hasEarlierDirectory()
	dir := s.own.String("node.data_dir")
	if node.ReadDirectoryState(dir) == node.NewDirectory && !isOwn(s.own, "node.data_dir") {
		dir = s.data
	}
	s.directory = node.ReadDirectoryState(dir)
	hasInput := len(s.files)+len(s.variables) > 0 || s.unformedCluster() != ""
	s.HasUndecidedInput = hasInput && s.mode == "auto" && s.main == ""
	s.statesOff = s.mode == "off"
	s.own = node.WithDirectorySettings(s.own, dir, s.HasUndecidedInput)
	s.mode = s.own.String(config.EMQX5Key)
	s.ignoresEarlier = s.statesRelease() && node.HasAlwaysHadRelease(dir)
	switch d := s.decide(o.File != ""); {
	case d == turnedOff:
		o.Environ = s.ignoreInput(v, o.Environ)
	case d == untranslated:
		if variable := s.unformedCluster(); variable != "" {
			s.fault(variable, "", "the node would run alone; "+discoveryAdvice)
		}
	case isEarlier && len(s.files) > 0:
		s.fault(s.files[0], "", "this file belongs to EMQX 5, but "+s.own.File()+" to an earlier release; remove one of the two")
	case len(s.Faults) == 0:
		s.translate(v)
		o = s.combine(v, o, d)
	}
	s.noteUnreadMain(o)
	s.checkVariableNames()
	return o, s.Stored
}

// A decision says whether the translation applies, and why.
type decision int

const (
	turnedOff    decision = iota
	untranslated          // nothing needs the translation
	chosen
	continued // the directory was last served with it
	unchosen  // it applies unless it could weaken a restriction
)

// decide is the table "When the translation applies" of docs/guides/emqx.md, row by row. It is the only place that decides.
func (s *start) decide(hasOwnFile bool) decision {
	hasInput := len(s.files) > 0 || len(s.variables) > 0 && !s.hasEarlierFiles
	switch {
	case s.mode == "off":
		return turnedOff
	case s.main != "", s.statesRelease(), s.mode == "on" && (hasInput || s.directory == node.NewDirectory || s.directory == node.Translated):
		return chosen
	case s.directory == node.Translated:
		return continued
	case hasOwnFile && len(s.files) == 0 && !slices.ContainsFunc(s.variables, s.needsTranslation):
		return untranslated
	case hasInput:
		return unchosen
	}
	return untranslated
}

// needsTranslation reports whether a variable has no effect without the translation.
func (s *start) needsTranslation(name string) bool {
	hasKey, _ := s.table.CheckVariable(name + "=" + s.environ[name])
	return !hasKey
}

// ignoreInput reports the input that compat.emqx5_config = off ignores. It returns environ without the variables of EMQX 5 that would
// prevent the start, unless an upgrade has stored that value: no earlier release has started with such a variable.
func (s *start) ignoreInput(v *reader5, environ []string) []string {
	s.Files, s.Faults = nil, nil
	_, source := s.own.Origin(config.EMQX5Key)
	if s.main != "" {
		s.fault(s.main, "", "this file is in the HOCON format of EMQX 5, but "+config.EMQX5Key+" is off ("+source+")")
	}
	ignored := slices.DeleteFunc(slices.Clone(s.files), isRuleFile) // the node reads that file itself
	environ = slices.DeleteFunc(slices.Clone(environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		if !s.statesOff || !slices.ContainsFunc(v.variables, func(e variable5) bool { return e.name == name }) {
			return false
		}
		_, isRefused := s.table.CheckVariable(pair)
		if isRefused {
			ignored = append(ignored, name)
		}
		return isRefused
	})
	if len(ignored) > 0 {
		s.Notices = append(s.Notices, "ignoring the settings of EMQX 5 in "+strings.Join(ignored, ", ")+", because "+config.EMQX5Key+" is off ("+source+")")
	}
	return environ
}

func isRuleFile(path string) bool { return filepath.Base(path) == "acl.conf" }

// takeStatedMain makes emqx.conf the main file whatever its syntax is, because a stated release reads it as HOCON. It reports whether
// that file exists.
func (s *start) takeStatedMain(o *config.LoadOptions) bool {
	path := filepath.Join(s.etc, layerFiles[layerMain])
	if _, err := os.Stat(path); config.IsAbsent(path, err) {
		return false
	}
	if absolute(o.File) == path {
		o.File = ""
	}
	s.main, o.Brought = path, nil
	return true
}

// noteUnreadMain reports an emqx.conf in HOCON whose place the node's own file has taken.
func (s *start) noteUnreadMain(o config.LoadOptions) {
	path := filepath.Join(s.etc, layerFiles[layerMain])
	if s.main != "" || o.File == "" {
		return
	}
	if text, _ := readText(path, maxFile); emqx5Syntax().MatchString(text) { // the node does not depend on the file
		s.Notices = append(s.Notices, path+": the settings of this file do not apply, because --config names another file")
	}
}

// findMain finds EMQX's configuration directory, and takes a main file in HOCON out of o. It reports whether the main file belongs to
// an earlier release.
func (s *start) findMain(o *config.LoadOptions) (isEarlier bool) {
	main, isEMQX := o.File, func(path string) bool { return filepath.Base(path) == "emqx.conf" }
	if i := slices.IndexFunc(o.Brought, isEMQX); i >= 0 {
		main, s.etc = cmp.Or(main, o.Brought[i]), filepath.Dir(o.Brought[i])
	}
	text, err := readText(main, maxFile) // config.Load reports the error
	// The name counts too. Otherwise one mistaken line in Lacewing's own file would make the node ignore all others.
	isHOCON := err == nil && (strings.HasPrefix(filepath.Base(main), "emqx") && emqx5Syntax().MatchString(text) || filepath.Ext(main) == ".hocon")
	if isHOCON || isEMQX(main) {
		s.etc = filepath.Dir(main)
	}
	s.etc = absolute(cmp.Or(s.etc, s.environ["EMQX_ETC_DIR"], "etc"))
	if isHOCON {
		s.main, o.File, o.Brought = filepath.Join(s.etc, filepath.Base(main)), "", nil
	}
	return !isHOCON && strings.HasPrefix(filepath.Base(main), "emq") && hasContent(text)
}

// absolute returns the absolute form of a path, unless the node's user cannot reach the working directory in that way. That is common
// after sudo -u in a home directory.
func absolute(path string) string {
	dir, err := os.Getwd()
	if err == nil {
		_, err = os.Stat(dir + string(filepath.Separator) + ".")
	}
	if abs, absErr := filepath.Abs(path); err == nil && absErr == nil {
		return abs
	}
	return filepath.Clean(path)
}

// hasEarlierDirectory reports whether a node that was given no main file has found EMQ 2's files, or the plugins of any release before
// EMQX 5.
func (s *start) hasEarlierDirectory() bool {
	main := s.own.File()
	origin, _ := s.own.Origin("plugins.loaded")
	return main != "" && (filepath.Base(main) != "emqx.conf" || origin == config.OriginFile || exists(filepath.Join(filepath.Dir(main), "plugins")))
}

func isOfEMQX4(table *config.Table, main string) bool {
	lines, _ := newReader(table).readLines(main) // config.Load reports the error
	return slices.ContainsFunc(lines, func(l line) bool { return emqx4Keys().MatchString(l.name) })
}

// hasContent reports whether a text has more than comments and an empty object.
func hasContent(text string) bool { return firstWord().MatchString(text) }

var firstWord = lazyregexp.New(`(?m)^[{}\s]*[^{}\s#/]`)

// findFiles gives v the layers that have content, and returns the files that only EMQX 5 has.
func (s *start) findFiles(v *reader5) (found []string) {
	add := func(i int, path string) {
		if _, err := os.Stat(path); config.IsAbsent(path, err) {
			return
		}
		if text, err := readText(path, maxFile); err != nil {
			s.fault(path, "", config.FileError(err).Error())
			found = append(found, path)
		} else if hasContent(text) {
			v.setLayer(i, text, path)
			found = append(found, path)
		}
	}
	if s.main != "" {
		add(layerMain, s.main)
	}
	if path := filepath.Join(s.etc, layerFiles[layerBase]); !s.isUnrelated(path) {
		add(layerBase, path)
	}
	_ = v.parseLayers() // the translation reports the error
	s.data = absolute(s.own.String("node.data_dir"))
	dir := v.config.at("node").text("data_dir")
	if origin, _ := s.own.Origin("node.data_dir"); dir == "" && s.statesRelease() && origin == config.OriginDefault {
		dir = "data" // an entry script may have changed the working directory
	}
	if dir != "" {
		if !filepath.IsAbs(dir) && filepath.Base(s.etc) == "etc" { // EMQX runs in the directory of its installation
			dir = filepath.Join(s.etc, "..", dir)
		}
		dir = absolute(dir)
		if !isOwn(s.own, "node.data_dir") || isDir(dir) {
			s.data = dir
		}
	}
	if isDir(s.data) { // the node reports an unusable data directory itself
		for _, i := range []int{layerCluster, layerClusterOverride, layerLocalOverride} {
			add(i, filepath.Join(s.data, "configs", layerFiles[i]))
		}
	}
	s.Files = slices.Clone(found)
	main, _ := readText(s.own.File(), maxFile)                                                                     // config.Load reports the error
	if path := filepath.Join(s.etc, "acl.conf"); filepath.Base(s.own.File()) == "emqx.conf" && !hasContent(main) { // only the rules show the release
		if rules, _ := readText(path, maxFile); emqx5Rules().MatchString(rules) {
			found, s.hasRules = append(found, path), true
		}
	}
	if dir := s.database(); dir != "" {
		found = append(found, dir)
	}
	return found
}

// isUnrelated reports whether a file would be in a private etc of the working directory, to which nothing refers: the node has
// found its main file and its ACL file elsewhere.
func (s *start) isUnrelated(path string) bool {
	_, err := os.Lstat(path)
	_, rulesErr := os.Stat(s.own.Path(config.ACLFileKey))
	isGuess := s.mode == "auto" && s.etc == absolute("etc") && s.environ["EMQX_ETC_DIR"] == ""
	return isGuess && errors.Is(err, os.ErrPermission) && s.own.File() != "" && rulesErr == nil
}

// database returns the directory of EMQX 5's latest database, or "".
func (s *start) database() string {
	all := slices.DeleteFunc(databases(s.data), func(dir string) bool { return !hasAny(userTable5+".DCD", userTable5+".DCL")(dir) })
	if len(all) == 0 {
		return ""
	}
	return slices.MaxFunc(all, func(a, b string) int { return written(a).Compare(written(b)) })
}

// findVariables returns the names of the variables that only EMQX 5 has.
func (s *start) findVariables(v *reader5) []string {
	return slices.DeleteFunc(sorted(s.environ), func(name string) bool {
		rest, hasPrefix := strings.CutPrefix(name, variablePrefix)
		isOfEMQX5 := hasPrefix && onlyIn5().MatchString(rest)
		return !isOfEMQX5 && (name != profileVariable || v.profile() == legacyProfile)
	})
}

// The security profile of EMQX 6 changes many defaults at once.
const profileVariable, legacyProfile = "EMQX_SECURITY_PROFILE", "legacy"

var harmlessVariable = lazyregexp.New(`^EMQX_(LOG|NODE|CLUSTER)__`)

// ignoredVariables returns the names that have no effect without the translation, and that concern clients.
func (s *start) ignoredVariables(names []string) []string {
	for _, value := range s.own.Values() {
		if value.Key != "compat.release" { // any variable of EMQX 5 selects the release
			names = slices.DeleteFunc(names, func(name string) bool { return name == value.Source })
		}
	}
	return slices.DeleteFunc(names, harmlessVariable().MatchString)
}

// unformedCluster returns the variable, with its value, that asks for a cluster which the node does not form without the translation.
func (s *start) unformedCluster() string {
	if s.own.String("cluster.discovery") != "manual" || isOwn(s.own, "cluster.discovery") {
		return ""
	}
	seeds := s.own.List("cluster.static.seeds")
	origin, _ := s.own.Origin("node.name")
	listsOnlyItself := len(seeds) == 0 || len(seeds) == 1 && (seeds[0] == s.own.String("node.name") || origin == config.OriginDefault)
	for _, name := range []string{"EMQX_CLUSTER__DISCOVERY_STRATEGY", "EMQX_CLUSTER__DISCOVERY"} {
		switch method := strings.ToLower(strings.Trim(s.environ[name], `" `)); {
		case method == "", method == "manual", method == "singleton", method == "static" && listsOnlyItself:
		default:
			return name + "=" + method
		}
	}
	return ""
}

// translate fills in the translation.
func (s *start) translate(v *reader5) {
	if len(s.Files) > 0 || s.own.File() != "" {
		s.Main = cmp.Or(s.main, filepath.Join(s.etc, "emqx.conf"))
	}
	s.HasFiles = len(s.files) > 0 || s.main != ""
	v.data, v.stored, v.isAtStart = s.data, true, true
	v.variables = slices.DeleteFunc(v.variables, isEarlierVariable)
	s.checkVariables(v)
	if v.profile() != legacyProfile {
		v.list(inventory.Settings, profileVariable, missing("only the profile legacy is supported, so the node could admit clients that EMQX rejects",
			"set the listeners' addresses, an authenticator and authorization.no_match yourself, and remove the variable"))
	}
	if dir := s.database(); dir != "" && !node.HasImportedDatabase(s.own.String("node.data_dir")) {
		s.readDatabase(v, dir)
	}
	if _, err := v.finish(context.Background()); err != nil {
		s.Faults = append(s.Faults, err)
		if text, _ := readText(s.main, maxFile); hasContent(text) && !emqx5Syntax().MatchString(text) && strings.Contains(err.Error(), s.main) {
			s.fault(s.main, "", "this file seems to have the format of a release before EMQX 5; rewrite it in HOCON, or see docs/guides/migration.md")
		}
	} else {
		s.collectSettings(v)
		s.collectRows(v)
	}
	if s.Database != nil && slices.ContainsFunc(v.order, isDatabaseRule) {
		s.Rules = v.Rules
	}
}

// isDatabaseRule reports whether a row counts rules of EMQX's database that have become part of the ACL file.
func isDatabaseRule(row inventory.Row) bool {
	return row.Kind == inventory.Rules && (row.Name == "built_in_database" || row.Missing)
}

// isEarlierVariable reports whether a variable names a section of EMQX 5, but a key that only an earlier release or Lacewing has.
func isEarlierVariable(e variable5) bool {
	key := strings.Join(e.path, ".")
	isFlatLogKey := len(e.path) == 2 && e.path[0] == "log" && !strings.HasPrefix(e.text, "{")
	return isEarlierKey5().MatchString(key) || isFlatLogKey || key == "node.cookie_file" || key == "dashboard.default_password_file"
}

// readDatabase gives v the tables of EMQX's database. A damaged one gives it none, because a part of the bans or rules would admit
// clients that EMQX rejects.
func (s *start) readDatabase(v *reader5, dir string) {
	db, err := mnesia.Read(os.DirFS(dir))
	if err == nil {
		for _, name := range sorted(db.Damaged) {
			if importedTable().MatchString(name) {
				err = fmt.Errorf("%s: %w", name, db.Damaged[name])
			}
		}
	}
	if err != nil {
		s.Unreadable = fmt.Errorf("the database of EMQX in %s cannot be read: %w", dir, err)
		if s.acceptsLoss("database") {
			s.Notices, s.Unreadable = append(s.Notices, "accepted loss of database: "+s.Unreadable.Error()), nil
		}
		return
	}
	for name, t := range db.Tables {
		if !t.InMemory {
			v.addTable(name, t)
		}
	}
	s.Database = &v.Inventory
}

var importedTable = lazyregexp.New(`^emqx_(authn|acl|banned|app|admin|psk|retainer|delayed)`)

// collectSettings turns the inventory into settings.
func (s *start) collectSettings(v *reader5) {
	names := map[string]string{} // EMQX's name for each key
	for key, origin := range v.origins {
		names[key] = origin.name
	}
	values := maps.Clone(v.Settings)
	set := func(name, key, value string) { values[key], names[key] = value, name }
	s.collectPlugins(v, set)
	v.collectRuleEngine(set)
	for key, path := range s.paths {
		if v.Files[key] != nil {
			set(v.origins[key].name, key, path)
			delete(v.Files, key)
		}
	}
	if theirs, err := os.Stat(s.data); !isOwn(s.own, "node.data_dir") || err == nil && !isSameFile(theirs, s.own.String("node.data_dir")) {
		set("node.data_dir", "node.data_dir", s.data)
	}
	if values[config.AnonymousKey] == "true" { // there is no authenticator
		delete(values, "zone.internal.allow_anonymous")
		if !s.HasFiles && s.mode == "auto" { // variables alone open nothing
			values[config.AnonymousKey] = "auto"
		}
	}
	useGlobalKeys(s.table, values, names)
	add := func(key, name string, setting config.Setting) {
		setting.Key, setting.Origin, setting.Source = key, config.OriginFile, cmp.Or(v.sourceOf(name), config.DefaultOfEMQX5)
		if strings.HasPrefix(setting.Source, variablePrefix) {
			setting.Origin = config.OriginEnvironment
		} else if setting.Source != config.DefaultOfEMQX5 {
			setting.Source += " (" + name + ")"
		}
		s.Settings = append(s.Settings, setting)
	}
	defaults, _ := config.LoadValid(s.table, config.LoadOptions{Set: []string{"compat.release=" + string(config.Release5), config.EMQX5Key + "=on"}})
	for _, key := range sorted(values) {
		// A key that keeps its default stays unset, so that a later import can set it.
		k, _, _ := s.table.Lookup(key)
		mayStayUnset := v.sourceOf(names[key]) == "" && key != "compat.release" && k.Inherit == "" && !strings.HasPrefix(key, "auth.")
		if !mayStayUnset || !defaults.Has(key) || defaults.Raw(key) != values[key] && (k.Original == "" || k.Default != values[key]) {
			add(key, names[key], config.Setting{Value: values[key]})
		}
	}
	for _, key := range sorted(v.Files) {
		add(key, v.origins[key].name, config.Setting{Content: v.Files[key]})
	}
	if v.Rules != "" && !v.usesShippedRules() {
		add(config.ACLFileKey, "authorization", config.Setting{Content: []byte(v.Rules)})
		if last := &s.Settings[len(s.Settings)-1]; v.aclPath != "" {
			last.Origin, last.Source = config.OriginFile, v.aclPath
			s.Files = append(s.Files, v.aclPath)
		}
	}
	if v.aclPath != "" && !v.hasFileSource {
		s.Notices = append(s.Notices, v.aclPath+": the rules of this file do not apply, because authorization.sources has no enabled source of type file")
	}
}

func isSameFile(info os.FileInfo, path string) bool {
	other, err := os.Stat(path)
	return err == nil && os.SameFile(info, other)
}

// useGlobalKeys moves the values of the default zone to the keys from which it inherits, if there is no other zone. Otherwise they
// would hide a later change of those keys.
func useGlobalKeys(table *config.Table, values, names map[string]string) {
	keys := sorted(values)
	if slices.ContainsFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".zone") && values[key] != "external" }) {
		return
	}
	for _, key := range keys {
		if k, _, _ := table.Lookup(key); strings.HasPrefix(key, "zone.external.") && k.Inherit != "" {
			values[k.Inherit], names[k.Inherit] = values[key], names[key]
			delete(values, key)
		}
	}
}

func (s *start) collectPlugins(v *reader5, set func(name, key, value string)) {
	loaded, name := []string{"dashboard", "recon"}, ""
	if v.config.at("retainer").isEnabled() {
		loaded = append(loaded, "retainer")
	}
	for _, plugin := range slices.Backward(v.Plugins) {
		if strings.HasPrefix(plugin, "auth_") && !slices.Contains(s.Plugins, plugin) {
			s.Plugins, name = append(s.Plugins, plugin), "authentication"
		} else if !slices.Contains(s.Plugins, plugin) {
			loaded = append(loaded, plugin)
		}
	}
	if v.sourceOf("authentication") != "" { // an empty chain states the end of the plugins
		name = "authentication"
	}
	if isDefault := slices.Contains(loaded, "retainer") && slices.Contains(loaded, "delayed_publish"); !isDefault || name != "" {
		set(name, "plugins.loaded", strings.Join(append(loaded, s.Plugins...), ","))
	}
	if len(s.Plugins) > 1 && v.Settings["auth.order"] == "" {
		set(name, "auth.order", strings.Join(s.Plugins, ","))
	}
}

// hasEmptyValue reports whether a key's empty value prevents the start.
func (s *start) hasEmptyValue(key string) bool {
	return slices.ContainsFunc(s.Faults, func(err error) bool {
		f, ok := errors.AsType[*config.Fault](err)
		return ok && f.Key == key && f.Reason == emptyValue
	})
}

// acceptsLoss reports whether the operator lets the node start without a setting.
func (s *start) acceptsLoss(name string) bool {
	return slices.Contains(s.own.List(config.AcceptLossesKey), config.LossName(name))
}

// collectRows turns the rows that say that something is missing or open into faults, unless the operator has accepted them, and the
// other differences into notices.
func (s *start) collectRows(v *reader5) {
	accepted, lost := s.own.List(config.AcceptLossesKey), []string{}
	for _, row := range v.order {
		names := slices.Compact(slices.Sorted(slices.Values(v.rows[row].names)))
		if row.Name != "" {
			names = []string{row.Name}
		}
		advice := row.Why
		if todo := strings.NewReplacer("run the plan again", "try again").Replace(row.Todo); todo != "" {
			advice += "; " + todo
		}
		switch {
		case row.Missing || row.Open:
			for _, name := range names {
				id := config.LossName(name)
				if s.hasEmptyValue(name) { // accepting the loss would not help
					continue
				}
				if s.acceptsLoss(name) {
					s.Notices = append(s.Notices, printable("accepted loss of "+id+": "+row.Why))
				} else {
					s.fault(v.sourceOf(name), printable(name), printable(advice))
					lost = append(lost, id)
				}
			}
		case row.Why == erlangTuning.why:
			s.Ignored = printable(enumerate(names))
		case row.Kind == inventory.Rules && row.Todo == "" && v.aclText != nil && s.Database == nil: // a remark on the shipped rules
		case row.Elsewhere, row.Why == "", row.Why == likeOldBroker.why, row.Kind == inventory.Other:
		default:
			s.Notices = append(s.Notices, printable(enumerate(names)+": "+advice))
		}
	}
	if len(lost) > 0 {
		s.fault("", "", "the node cannot apply these settings of EMQX 5; to start without them, set LACEWING_COMPAT__ACCEPT_LOSSES="+
			strings.Join(slices.Compact(slices.Sorted(slices.Values(append(lost, accepted...)))), ","))
	}
}
