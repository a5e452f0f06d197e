package mosquitto

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node"
)

// This file translates a mosquitto.conf for each start and reload of a node. It uses the reader of a migration, and never writes
// mosquitto's files.

// The paths of the container image.
const (
	ImageFile    = "/mosquitto/config/mosquitto.conf"
	ImageDataDir = imageVolume + "/" + dataSubdir
	imageVolume  = "/mosquitto/data"
)

// IsInImage reports whether the process runs in the image that replaces mosquitto's.
func IsInImage() bool {
	link, _ := os.Readlink("/usr/sbin/mosquitto")
	return node.IsInImage() && filepath.Base(link) == "lacewing"
}

// dataSubdir is the node's data directory below persistence_location.
const dataSubdir = "lacewing"

// IsConf reports whether path is a configuration file of mosquitto.
func IsConf(path string) bool {
	file, f, err := identify(path)
	return err == nil && file == path && f == formatConf
}

// A Deployment is a mosquitto.conf that a node runs, with the options of mosquitto's command line.
type Deployment struct {
	File     string // "" for mosquitto's defaults
	Port     string // of the local listener that a file without listeners gets; "" for 1883
	LogLevel string // replaces log_type, unless it is ""

	mu           sync.Mutex
	texts        map[string]string // guarded by mu: the configuration files as they were last read
	hadListeners bool              // guarded by mu
	mainLabels   map[string]string // guarded by mu: for each type, the label of the listener that got the name external
	database     mappedFile        // guarded by mu
}

// parse returns a reader that has read the configuration, but none of the files that it refers to. d.mu is held.
func (d *Deployment) parse(table *config.Table) (r *reader, err error) {
	r = newReader("", table)
	r.start = &startup{Deployment: d, places: map[string]string{}, sources: config.Sources{}}
	text := ""
	if d.File != "" {
		if text, err = r.readConf(d.File); err != nil {
			return r, &config.Fault{Source: d.File, Reason: config.FileError(err).Error()}
		}
	}
	r.conf.parse(d.File, text, r.include)
	r.conf.finish()
	if r.conf.localOnly {
		r.conf.first.port = cmp.Or(d.Port, r.conf.first.port)
		if isOwnAddress(net.IPv6loopback) && r.conf.first.word("socket_domain") == "" {
			r.conf.listeners = append(r.conf.listeners, &listener{section: r.conf.first.section, port: r.conf.first.port, host: "::1"})
		}
	}
	return r, nil
}

// isOwnAddress reports whether a listener can bind ip.
func isOwnAddress(ip net.IP) bool {
	addresses, _ := net.InterfaceAddrs() // without them, only the first address is served
	return ip.IsLoopback() && ip.To4() != nil || slices.ContainsFunc(addresses, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip.String()+"/") })
}

// lookupIP is a variable for tests.
var lookupIP = net.LookupIP

// addFurtherAddresses adds a listener for each address of a listener's host name but the first, because a listener of a node has only one.
func (r *reader) addFurtherAddresses() {
	for _, l := range r.conf.listeners {
		if l.host == "" || net.ParseIP(l.host) != nil || l.kind() == "" {
			continue
		}
		first, err := net.ResolveTCPAddr("tcp", l.address())
		if err != nil { // the start reports it
			continue
		}
		all, _ := lookupIP(l.host) // likewise
		slices.SortFunc(all, func(a, b net.IP) int { return slices.Compare(a.To16(), b.To16()) })
		for _, ip := range all {
			further := &listener{section: l.section, port: l.port, host: ip.String(), origin: l}
			address := further.address()
			isStated := slices.ContainsFunc(r.conf.listeners, func(o *listener) bool { return o.address() == address })
			if address != "" && !ip.Equal(first.IP) && !isStated && !ip.IsLinkLocalUnicast() && isOwnAddress(ip) {
				r.conf.listeners = append(r.conf.listeners, further)
			}
		}
	}
}

// readConf reads a configuration file. mosquitto reads those before it drops its privileges, so a node may be unable to read one again.
func (r *reader) readConf(path string) (string, error) {
	text, err := readText(path)
	if r.start == nil {
		return text, err
	}
	s := r.start
	if earlier, wasRead := s.texts[path]; wasRead && errors.Is(err, fs.ErrPermission) {
		s.Notices = append(s.Notices, path+": the node's user may not read this file, so its changes need a restart")
		text, err = earlier, nil
	}
	if err == nil {
		if s.texts == nil {
			s.texts = map[string]string{}
		}
		s.texts[path], s.Files = text, append(s.Files, path)
		s.sources.AddFile(r.locate(path), text)
	}
	return text, err
}

// User returns the value of the option user, or "".
func (d *Deployment) User() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, _ := d.parse(nil) // Prepare reports the error
	return r.conf.global.word("user")
}

// DataDir returns the node's data directory, unless its own settings state another. It is "" for the default.
func (d *Deployment) DataDir() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, _ := d.parse(nil) // Prepare reports the error
	return r.dataDir()
}

func (r *reader) persistenceLocation() string {
	location := r.conf.global.value("persistence_location")
	if r.start != nil {
		return cmp.Or(os.Getenv("MOSQUITTO_PERSISTENCE_LOCATION"), location)
	}
	return location
}

func (r *reader) dataDir() string {
	location := r.persistenceLocation()
	if _, err := os.Stat(location); node.IsInImage() && errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(imageVolume); err == nil {
			if location != "" { // mosquitto runs without saving anything
				r.start.Notices = append(r.start.Notices, "persistence_location "+location+" does not exist, so the data is in "+ImageDataDir)
			}
			return ImageDataDir
		}
	}
	if location == "" {
		return ""
	}
	return filepath.Join(r.locate(location), dataSubdir)
}

// startup is the state of one call of [Deployment.Prepare].
type startup struct {
	*Deployment
	config.Translation
	own         *config.Config    // the node's variables and flags
	places      map[string]string // the file and line that each key comes from
	sources     config.Sources
	dataDir     string
	hasImported bool // the node no longer needs mosquitto.db
}

// Prepare returns the options with which [config.Load] applies the deployment, and the inventory with its users and stored data. Errors
// become faults of that load. isFirst says that the node has yet to take over the stored data.
func (d *Deployment) Prepare(table *config.Table, o config.LoadOptions) (_ config.LoadOptions, _ *inventory.Inventory, isFirst bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o.File, o.Brought = "", nil
	o.Environ = slices.DeleteFunc(slices.Clone(o.Environ), func(v string) bool { return strings.HasPrefix(v, "EMQ") }) // they could open the node
	r, err := d.parse(table)
	s := r.start
	s.own, _ = config.LoadValid(table, o) // the final load reports the errors
	s.Main, s.Mosquitto, o.Translation = d.File, &config.Mosquitto{Sources: s.sources, Reassigned: slices.Compact(r.conf.reassigned)}, &s.Translation
	if err == nil && d.hadListeners && r.conf.localOnly { // more often a failed copy than an intent to admit all local clients
		err = &config.Fault{Source: d.File, Reason: "the configuration no longer has a listener; if that is intended, restart the node"}
	}
	if err != nil {
		s.Faults = append(s.Faults, err)
	}
	for _, m := range r.conf.misplaced {
		r.fault(m.place, m.name, m.why)
	}
	if len(s.Faults) > 0 { // further errors would only follow from these
		return o, r.inv, false
	}
	d.hadListeners = !r.conf.localOnly
	r.addFurtherAddresses()

	dir := s.own.String("node.data_dir")
	if !s.own.IsSet("node.data_dir") {
		dir = cmp.Or(r.dataDir(), dir)
		r.put("persistence_location", "node.data_dir", dir)
	}
	s.dataDir, s.hasImported = dir, node.HasImportedDatabase(dir)
	r.translateLog()
	r.conf.global.value("user") // the command has dealt with it
	if name := r.conf.global.value("pid_file"); name != "" {
		s.Mosquitto.PIDFile = r.locate(name)
	}
	r.translate()
	r.closeOwnPorts()
	r.keepImplicitRestrictions()
	r.collectSettings()
	r.collectRows()
	return o, r.inv, !s.hasImported
}

// takeOverDatabase is [reader.persistence] for a start.
func (r *reader) takeOverDatabase(name string) {
	s := r.start
	if onOff(r.conf.global, "persistence") == "false" {
		s.Mosquitto.IsVolatile = true
		r.put("persistence", "store.volatile", "true")
		r.put("persistence", "store.durability", "off")
	}
	if !r.conf.global.flag("persistence", false) {
		return
	}
	path := r.locate(name)
	if s.hasImported {
		if node.HasChangedSinceImport(s.dataDir, path) {
			s.Notices = append(s.Notices, path+" has changed since the first start, and is ignored; to replace the node's data with it, delete "+s.dataDir)
		}
		return
	}
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 { // mosquitto starts without it
		return
	}
	if err := r.database(path); err != nil {
		r.missing(inventory.Sessions, path, 1, "cannot be read: "+config.FileError(err).Error(), "")
	}
}

// translateLog translates the destinations and the level of the log.
func (r *reader) translateLog() {
	m, level, types := r.start.Mosquitto, "", r.conf.global.all("log_type")
	hasNotices := len(types) == 0 // mosquitto logs connections with the type notice
	for _, o := range types {
		word, _ := cutWord(o.value)
		hasNotices = hasNotices || word == "notice" || word == "all"
		switch {
		case word == "error" || word == "none":
			level = cmp.Or(level, "error")
		case word != "warning":
			level = "info" // debug is meant for developers
		case level != "info":
			level = "warning"
		}
	}
	isSilent := r.start.LogLevel == "none"
	for _, o := range r.conf.global.all("log_dest") {
		switch kind, name := cutWord(o.value); kind {
		case "file":
			m.LogFile = r.locate(name)
		case "stdout", "stderr":
			m.LogsToOutput = true
		default:
			isSilent = isSilent || kind == "none"
			r.left(inventory.Settings, o.place, 1, "the log goes only to standard output or to a file", "")
		}
	}
	r.put("log_type", "log.level", cmp.Or(r.start.LogLevel, level))
	if r.conf.global.flag("connection_messages", true) && (hasNotices || r.start.LogLevel == "info") && !isSilent {
		r.put("connection_messages", "log.connections", "on")
	}
}

// closeOwnPorts turns off what mosquitto does not have, unless the node's own settings have the secret that protects it.
func (r *reader) closeOwnPorts() {
	s, set := r.start, r.inv.Settings
	turnOff := func(key string) {
		if !s.own.IsSet(key) {
			set[key] = "off"
		}
	}
	turnOff("module.presence") // it would show the names and addresses of all clients
	if s.own.Secret("node.cookie").Reveal() == "" {
		turnOff("cluster.listen")
	}
	const password = "dashboard.default_user.password"
	for _, key := range []string{"dashboard.listener.http", "management.listener.http"} {
		isTaken := slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return l.kind() != "" && l.port == s.own.String(key) })
		if isTaken || !s.own.IsSet(password) || s.own.Secret(password).Reveal() == "" {
			turnOff(key)
		}
	}
}

// collectSettings turns the inventory into settings.
func (r *reader) collectSettings() {
	s, inv := r.start, r.inv
	s.Mosquitto.HasPasswords = slices.Contains(inv.Plugins, authPlugin)
	add := func(key, value string, content []byte) {
		source := cmp.Or(s.places[key], "default of mosquitto")
		s.Settings = append(s.Settings, config.Setting{Key: key, Value: value, Content: content, Origin: config.OriginFile, Source: source, IsLiteral: true})
	}
	for _, key := range slices.Sorted(maps.Keys(inv.Settings)) {
		add(key, inv.Settings[key], nil)
	}
	for _, key := range slices.Sorted(maps.Keys(inv.Files)) {
		if path := inv.Paths[key]; path != "" {
			add(key, path, nil)
		} else {
			add(key, "", inv.Files[key])
		}
	}
	s.places[config.ACLFileKey] = r.placeOf("acl_file")
	add(config.ACLFileKey, "", []byte(inv.Rules))
}

// cite records the option that a key comes from.
func (r *reader) cite(key, name string) {
	if r.start != nil {
		r.start.places[key] = r.placeAt(name)
	}
}

// placeAt is like placeOf, but takes an option of a listener or bridge only from the one that is being translated.
func (r *reader) placeAt(name string) string {
	if scope := scopeOf(name); scope != scopeListener && scope != scopeBridge {
		return r.placeOf(name)
	}
	for _, o := range slices.Backward(r.at) {
		if o.name == name {
			return o.place
		}
	}
	return ""
}

// placeOf returns the file and line of the option or listener that a row names, or "".
func (r *reader) placeOf(name string) string {
	for _, l := range r.conf.listeners {
		if name != l.label() {
			continue
		}
		_, _, option := l.reasonToDisable()
		for _, o := range l.all(option) {
			return o.place
		}
		return l.place()
	}
	for _, o := range slices.Backward(r.conf.options) {
		if name != "" && (name == o.name || name == o.value || name == o.name+" "+o.value || strings.HasPrefix(o.name, "plugin") && name == filepath.Base(o.value)) {
			return o.place
		}
	}
	return ""
}
