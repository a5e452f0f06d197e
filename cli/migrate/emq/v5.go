package emq

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/hocon"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/mnesia"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// The layers of EMQX 5's configuration, in rising precedence.
const (
	layerBase = iota
	layerCluster
	layerMain
	layerClusterOverride // releases before 5.0.23 wrote these two in place of cluster.hocon
	layerLocalOverride
)

var layerFiles = [...]string{"base.hocon", "cluster.hocon", "emqx.conf", "cluster-override.conf", "local-override.conf"}

// layer is one configuration file.
type layer struct {
	text string
	path string // empty if it comes from an archive
}

// reader5 collects all sources of one EMQX 5, and translates them together. No source can be translated alone: an
// export has the password hashes, but their algorithm may be in emqx.conf.
type reader5 struct {
	*reader
	options Options

	layers  [len(layerFiles)]*layer
	data    string                  // the data directory; empty if no source has it
	tables  map[string][]term.Tuple // from the first source that has each table
	aclText *string                 // an ACL file that was given as a source
	api     *fetcher                // nil if no source is the API

	exported bool   // a source is an export, which has the cluster's layer even if that is empty
	config   object // all layers merged
	files    object // the same without the API's values, if the API is a source
	known    bool   // config has every layer, so what it does not set has EMQX's default
	backends backends5

	// The remaining fields are for a node that starts from these sources.
	start     *start // nil in a migration
	variables []variable5
	sources   map[string]provenance // by EMQX's key
	rank      int                   // of the last source
	aclPath   string                // the file of the source of type file, if it exists

	hasFileSource bool // the translation has found an enabled source of type file
}

func newReader5(table *config.Table, o Options) *reader5 {
	r := newReader(table)
	r.major, r.all = 5, []*reader{r}
	return &reader5{reader: r, options: o, tables: map[string][]term.Tuple{}, sources: map[string]provenance{}}
}

func isArchive(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close() // opened read-only
	var magic [2]byte
	_, err = io.ReadFull(f, magic[:])
	return err == nil && magic == [2]byte{0x1f, 0x8b}
}

// exportDir returns the directory of an unpacked export at or directly below dir, or "" if there is none.
func exportDir(dir string) string {
	all := append([]string{dir}, entries(dir)...)
	if i := slices.IndexFunc(all, func(d string) bool { return isDir(d) && exists(filepath.Join(d, "META.hocon")) }); i >= 0 {
		return all[i]
	}
	return ""
}

func hasAny(names ...string) func(dir string) bool {
	return func(dir string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return exists(filepath.Join(dir, name)) })
	}
}

var (
	etcDirs5       = []string{"etc", "etc/emqx", "."}
	dataDirs5      = []string{"data", "var/lib/emqx", "."}
	hasLayersIn5   = hasAny("configs/cluster.hocon", "configs/cluster-override.conf")
	errUnsupported = errors.New("EMQX 7 and later are not supported")
)

// hasFilesOf5 reports whether a directory has files that only EMQX 5 writes.
func hasFilesOf5(dir string) bool {
	return exportDir(dir)+firstDir(dir, hasAny("base.hocon", "cluster.hocon"), etcDirs5...)+firstDir(dir, hasLayersIn5, dataDirs5...) != ""
}

// readSource reads a file or directory.
func (v *reader5) readSource(source string) error {
	if isDir(source) {
		return v.readTree(source)
	}
	if isArchive(source) {
		f, err := os.Open(source)
		if err != nil {
			return cause(err)
		}
		defer f.Close() // opened read-only
		return v.readArchive(f)
	}
	text, err := readText(source, maxFile)
	if err != nil {
		return err
	}
	name, dir := filepath.Base(source), filepath.Dir(source)
	switch i := slices.Index(layerFiles[:], name); {
	case i < 0 && looksLikeRules().MatchString(text[:min(len(text), sniffSize)]):
		v.aclText = cmp.Or(v.aclText, &text)
	case i == layerCluster, i >= layerClusterOverride, i < 0 && filepath.Ext(name) == ".hocon":
		if filepath.Base(dir) == "configs" {
			v.data = cmp.Or(v.data, filepath.Dir(dir))
		}
		v.setLayer(max(i, layerCluster), text, source)
	default:
		if i < 0 {
			v.setLayer(layerMain, text, source)
		}
		v.etc = cmp.Or(v.etc, dir)
	}
	return nil
}

func (v *reader5) setLayer(i int, text, path string) {
	v.layers[i] = cmp.Or(v.layers[i], &layer{text, path})
}

func (v *reader5) readTree(dir string) error {
	if export := exportDir(dir); export != "" {
		return v.readUnpacked(export)
	}
	if cluster := filepath.Join(dir, "cluster.hocon"); exists(cluster) {
		if err := v.readSource(cluster); err != nil {
			return err
		}
	}
	v.etc = cmp.Or(v.etc, firstDir(dir, hasAny("emqx.conf", "base.hocon"), etcDirs5...))
	data := firstDir(dir, func(d string) bool { return hasLayersIn5(d) || len(databases(d)) > 0 }, dataDirs5...)
	if data == "" {
		return nil
	}
	if isDir(filepath.Join(data, "configs")) || isDir(filepath.Join(data, "mnesia")) {
		v.data = cmp.Or(v.data, data)
	}
	all := databases(data)
	if len(all) == 0 {
		return nil
	}
	chosen := slices.MaxFunc(all, func(a, b string) int { return written(a).Compare(written(b)) })
	db, err := mnesia.Read(os.DirFS(chosen))
	if err != nil {
		return err
	}
	v.stored = true
	v.count(inventory.Other, "data directory "+filepath.Base(chosen), 1, copyOf(written(chosen).UTC().Format(time.RFC3339)))
	for name, t := range db.Tables {
		if !t.InMemory {
			v.addTable(name, t)
		}
	}
	for _, name := range sorted(db.Damaged) {
		v.reportDamage(name, db.Damaged[name])
	}
	return nil
}

func (v *reader5) addTable(name string, t *mnesia.Table) {
	if _, found := v.tables[name]; !found {
		v.tables[name] = t.Records()
	}
}

func (v *reader5) reportDamage(file string, err error) {
	f := missing("records may be missing or out of date: "+err.Error(), "copy or export the data again")
	f.open = strings.HasPrefix(file, "emqx_banned")
	v.list(inventory.Other, file, f)
	if strings.HasPrefix(file, "emqx_acl") {
		v.noteLostACL(file)
	}
}

// readArchive reads the tar.gz file that emqx ctl data export writes.
func (v *reader5) readArchive(r io.Reader) error {
	files, err := unpack(r)
	if err != nil {
		return fmt.Errorf("the archive is truncated or corrupt: %w", err)
	}
	return v.readExportFiles(files)
}

// unpack returns the files of an archive, without their first directory.
func unpack(r io.Reader) (map[string][]byte, error) {
	unzipped, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	limited := &io.LimitedReader{R: unzipped, N: maxExport + 1}
	files := map[string][]byte{}
	for archive := tar.NewReader(limited); err == nil; {
		var h *tar.Header
		if h, err = archive.Next(); err != nil || h.Typeflag != tar.TypeReg {
			continue
		}
		if h.Size >= limited.N { // a sparse file can be larger than its archive
			limited.N = 0
			break
		}
		_, name, _ := strings.Cut(path.Clean(h.Name), "/")
		files[name], err = io.ReadAll(archive)
	}
	if err == io.EOF {
		_, err = io.Copy(io.Discard, limited) // the checksum comes last
	}
	if limited.N <= 0 {
		return nil, fmt.Errorf("its content is larger than %d MB", maxExport>>20)
	}
	return files, err
}

func (v *reader5) readUnpacked(dir string) error {
	files := map[string][]byte{}
	for _, file := range slices.Concat(entries(dir), entries(filepath.Join(dir, "mnesia"))) {
		if name, err := filepath.Rel(dir, file); err == nil && !isDir(file) {
			if files[filepath.ToSlash(name)], err = readFile(file, maxExport); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return v.readExportFiles(files)
}

func (v *reader5) readExportFiles(files map[string][]byte) error {
	meta := object{}
	if text, err := config.Text(files["META.hocon"]); err != nil || hocon.Parse(meta, text, nil) != nil || meta.text("version") == "" {
		return errors.New("not an export of EMQX 5: it has no META.hocon with a version")
	}
	if err := v.setVersion(meta.text("version")); err != nil {
		return err
	}
	v.stored, v.exported = true, true
	if !v.options.Export {
		v.count(inventory.Other, "export", 1, changed("changes after it was written are not included", "export again before each run, or use --export"))
	}
	for _, name := range sorted(files) {
		switch table, isTable := strings.CutPrefix(name, "mnesia/"); {
		case name == "cluster.hocon":
			text, err := config.Text(files[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			v.setLayer(layerCluster, text, "")
		case isTable:
			t, err := mnesia.ReadBackup(files[name])
			v.addTable(table, t)
			if err != nil {
				v.reportDamage(table, err)
			}
		case strings.HasPrefix(name, "ns/"):
			v.list(inventory.Other, name, open("the namespaces of EMQX 6 are not migrated", "set up tenants (see docs/guides/tenants.md)"))
		case name != "META.hocon":
			v.list(inventory.Other, name, unused)
		}
	}
	return nil
}

func (v *reader5) setVersion(version string) error {
	if version = strings.TrimLeft(version, "ve"); !strings.HasPrefix(version, "5.") && !strings.HasPrefix(version, "6.") {
		return errUnsupported
	}
	v.Broker = "EMQX " + version
	return nil
}

// locate5 resolves a path from the configuration, and returns "" if the file is not found.
func (v *reader5) locate5(name string) (path string) {
	defer func() { v.noteInput(path) }()
	for _, prefix := range []string{"data/", "/var/lib/emqx/", "/opt/emqx/data/", v.config.at("node").text("data_dir") + "/"} {
		if rest, ok := strings.CutPrefix(name, prefix); ok && v.data != "" && exists(filepath.Join(v.data, rest)) {
			return filepath.Join(v.data, rest)
		}
	}
	if v.etc == "" { // without the directory, a file at the same path may belong to another installation
		return ""
	}
	return v.locate(strings.NewReplacer("${EMQX_ETC_DIR}/", "etc/", "$EMQX_ETC_DIR/", "etc/").Replace(name))
}

// noteInput records a file that a start reads, so that a backup lists it.
func (v *reader5) noteInput(path string) {
	if v.start != nil && path != "" && !isDir(path) {
		v.start.Inputs = append(v.start.Inputs, path)
	}
}

// mergeLayers reads the layers that lie in the directories, and merges all layers into v.config.
func (v *reader5) mergeLayers() error {
	if v.start != nil { // it has found all layers
		v.known = true
		return v.parseLayers()
	}
	for pass := range 2 { // the first pass finds the data directory
		for i, name := range layerFiles {
			dir := v.etc
			if i != layerBase && i != layerMain {
				dir, name = v.data, "configs/"+name
			}
			if file := filepath.Join(dir, name); dir != "" && v.layers[i] == nil && exists(file) {
				text, err := readText(file, maxFile)
				if err != nil {
					return fmt.Errorf("read %s: %w", file, err)
				}
				v.setLayer(i, text, file)
			}
		}
		if err := v.parseLayers(); err != nil {
			return err
		}
		if dir := v.locate5(v.config.at("node").text("data_dir")); pass == 0 && v.data == "" && isDir(filepath.Join(dir, "configs")) && dir != "" {
			v.data = dir
		}
	}
	v.known = v.layers[layerMain] != nil && (v.data != "" || v.exported || v.layers[layerCluster] != nil)
	return nil
}

func (v *reader5) parseLayers() error {
	v.config, v.sources = object{}, map[string]provenance{}
	for i, l := range v.layers {
		if i == layerClusterOverride {
			if err := v.applyVariables(); err != nil {
				return err
			}
		}
		hasOverrides := v.layers[layerClusterOverride] != nil || v.layers[layerLocalOverride] != nil
		if l == nil || hasOverrides && i < layerMain && l.path != "" { // EMQX reads either the overrides or their successors
			continue
		}
		err := hocon.Parse(v.config, l.text, func(name string, required bool) (string, error) {
			file := v.locate5(name)
			if near := filepath.Join(filepath.Dir(l.path), name); l.path != "" && exists(near) {
				file = near
				v.noteInput(near)
			}
			if file != "" || required {
				return readText(file, maxFile)
			}
			if v.firstSeen("include", name) { // EMQX ignores a missing file, but this may be an incomplete copy
				v.list(inventory.Settings, name, open("an included file was not found (wildcards are not expanded), and it may restrict clients", "add the file, or remove the include"))
			}
			return "", nil
		})
		if err != nil {
			return fmt.Errorf("read %s: %w", cmp.Or(l.path, layerFiles[i]), err)
		}
		if v.start != nil {
			v.noteSource(l.path, "")
		}
	}
	return nil
}

// finish reads what remains to be read, and returns the inventory of all sources.
func (v *reader5) finish(ctx context.Context) (*inventory.Inventory, error) {
	if v.api != nil {
		defer v.api.api.http.CloseIdleConnections()
	}
	if v.options.SessionsOnly {
		if v.api != nil {
			v.fetchSessions(ctx)
		}
		v.finishRows()
		return &v.Inventory, ctx.Err()
	}
	if v.options.Export {
		if err := v.fetchExport(ctx); err != nil {
			return nil, err
		}
	}
	if err := v.mergeLayers(); err != nil {
		return nil, err
	}
	if v.api != nil {
		if err := v.fetchConfig(ctx); err != nil {
			return nil, err
		}
		v.fetchSessions(ctx)
		v.fetchQueues(ctx)
		v.fetchDelayed(ctx)
	}
	track(map[string]any(v.config))
	if v.start != nil {
		v.findRuleFile()
	}
	v.translateBans(ctx)
	v.translateRetained(ctx)
	v.translateAuthentication()
	v.translateAuthorization(ctx)
	v.translateAccounts()
	v.translateSettings()
	if v.start != nil {
		v.translateNode()
	} else {
		v.reportNodeSettings()
	}
	v.translateRuleEngine()
	if v.start != nil {
		v.rejectInvalidValues()
	}
	v.reportUnread()
	v.reportUncovered()
	for v.dropInconsistent() {
	}
	for _, step := range []func(*reader){(*reader).setFormats, (*reader).reviewRules, (*reader).failClosed, (*reader).finishRows} {
		step(v.reader)
	}
	return &v.Inventory, ctx.Err()
}

// take removes a table and calls each for its records, which must have at least size elements. It reports whether a
// source has the table.
func (v *reader5) take(table string, kind inventory.Kind, size int, each func(term.Tuple)) bool {
	records, found := v.tables[table]
	delete(v.tables, table)
	for _, record := range records {
		if len(record) >= size {
			each(record)
			continue
		}
		v.count(kind, table, 1, malformed)
		if kind == inventory.Rules {
			v.noteLostACL(table)
		}
	}
	if found && kind != inventory.Rules {
		v.markComplete(kind, table)
	}
	return found
}

const withExport = "add the file that emqx ctl data export writes, or add the running broker with --export"

// reportUncovered adds rows for the tables that are not used, and for what no source has.
func (v *reader5) reportUncovered() {
	for _, name := range sorted(v.tables) {
		switch n := len(v.tables[name]); {
		case n == 0:
		case name == "emqx_authn_scram_mnesia":
			v.count(inventory.Users, name, n, missing("SCRAM keys are not migrated", "set new passwords; a node offers SCRAM-SHA-256 for every user"))
		case name == "emqx_psk":
			v.count(inventory.Users, name, n, missing("MQTT listeners do not support pre-shared keys", "give these devices passwords or certificates"))
		default:
			v.count(inventory.Other, name, n, left("a table that the migration does not use", ""))
		}
	}
	lacks := func(kind inventory.Kind, name, todo string) {
		v.count(kind, name, 0, elsewhere("not in these sources", todo))
	}
	if !v.known && v.layers[layerMain] == nil {
		lacks(inventory.Settings, "emqx.conf", withEtc)
	} else if !v.known {
		lacks(inventory.Settings, "cluster.hocon, which has the settings of the dashboard", withData)
	}
	if !v.stored {
		lacks(inventory.Admins, "dashboard users", withExport)
		lacks(inventory.Applications, "API keys", withExport)
	}
	if v.api == nil {
		lacks(inventory.Sessions, "sessions with their subscriptions and queues", withAPI)
		if v.known {
			v.count(inventory.Other, "EMQX_ variables", 0, left("environment variables override the files, and only the running broker shows them", "if EMQX has any, "+withAPI))
		}
	}
}
