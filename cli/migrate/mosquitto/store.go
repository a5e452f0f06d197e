package mosquitto

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

const saveAgain = "send mosquitto SIGUSR1 (kill -USR1 PID) just before migrate run, so that it saves its database"

const corrupt = "the record is missing or corrupt"

var storedKinds = []inventory.Kind{inventory.Retained, inventory.Sessions, inventory.Subscriptions, inventory.Queued}

// persistence reads the database that the configuration refers to.
func (r *reader) persistence() {
	g := r.conf.global
	name := path.Join(r.persistenceLocation(), cmp.Or(g.value("persistence_file"), "mosquitto.db"))
	if r.start != nil {
		r.takeOverDatabase(name)
		return
	}
	if !g.flag("persistence", false) {
		r.elsewhere("persistence is off, so mosquitto does not write a mosquitto.db", "set persistence true, then send mosquitto SIGHUP and SIGUSR1", storedKinds...)
		return
	}
	r.whole(inventory.Settings, "persistence", 1, "a node stores sessions and messages in node.data_dir")
	if err := r.database(r.locate(name)); err != nil {
		r.count(inventory.Row{
			Kind: inventory.Sessions, Name: name, Result: inventory.Left, Elsewhere: true, Missing: true,
			Why:  "cannot be read, so no sessions, queues or retained messages are imported from it: " + err.Error(),
			Todo: adviseOnDatabase(err),
		}, 0)
	}
}

// adviseOnDatabase returns the remedy for a database that cannot be read.
func adviseOnDatabase(err error) string {
	if errors.Is(err, fs.ErrPermission) {
		return "run the command as root or as mosquitto's user, because mosquitto lets nobody else read its database"
	}
	return saveAgain + "; you can also put a copy next to mosquitto.conf"
}

func (r *reader) database(file string) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	data, err := r.readDatabase(file, info)
	if err != nil {
		return err
	}
	d, err := parseDB(data)
	if err != nil {
		return err
	}
	r.restore(filepath.Base(file), info.ModTime(), d)
	return nil
}

// dbImporter adds the content of a mosquitto.db to the inventory.
type dbImporter struct {
	*reader
	db       *db
	file     string
	saved    time.Time
	rejected map[uint64]string // why a message cannot be migrated, by message ID
	variants map[variant]*engine.Message
}

// variant is a message with the QoS and retain flag of a delivery. Queues share one copy of each variant.
type variant struct {
	message uint64
	qos     packet.QoS
	retain  bool
}

func (r *reader) restore(file string, saved time.Time, d *db) {
	if saved.After(r.now) {
		saved = r.now
	}
	s := dbImporter{reader: r, db: d, file: file, saved: saved.Truncate(time.Second), rejected: map[uint64]string{}, variants: map[variant]*engine.Message{}}
	s.describe()
	for id, m := range d.messages {
		if why := s.convert(m); why != "" {
			s.rejected[id] = why
		}
	}
	for _, c := range d.clients {
		s.session(c)
	}
	s.retained(append(d.retained, s.release()...))
}

// describe adds the rows about the file as a whole.
func (s *dbImporter) describe() {
	when := "while mosquitto was running"
	if s.db.final {
		when = "when mosquitto stopped"
	}
	s.changed(inventory.Other, s.file, 1, fmt.Sprintf("saved %v ago, %s; later changes are not included", s.now.Sub(s.saved).Truncate(time.Second), when), saveAgain)
	if s.db.unread > 0 {
		s.missing(inventory.Other, s.file, 1, fmt.Sprintf("the file is truncated or corrupt: its last %d bytes cannot be read, and more data may be missing", s.db.unread), saveAgain)
	} else if s.db.endsEarly(s.now) {
		s.missing(inventory.Other, s.file, 1, "the file is truncated: it lacks records that its other records imply", saveAgain)
	}
	if s.db.skipped > 0 {
		s.missing(inventory.Other, s.file, s.db.skipped, "records that are corrupt or of an unknown type", saveAgain)
	}
	for _, kind := range storedKinds {
		s.whole(kind, s.file, 0, "")
	}
	if s.db.version >= 5 {
		s.left(inventory.Other, "state that mosquitto does not save", 0, "shared subscriptions, wills, and MQTT 5 sessions whose last connection used Clean Start",
			"have these clients subscribe again; adopt.from moves their queues")
	}
}

// convert fills in the engine's fields of m, or returns why the message cannot be migrated.
func (s *dbImporter) convert(m *dbMessage) (why string) {
	switch {
	case !validName(m.Topic) || !topic.ValidName(m.Topic) || m.QoS > 2:
		return corrupt
	case topic.IsSys(m.Topic):
		return "a $SYS message about mosquitto itself"
	case m.expiresAt != 0 && m.expiresAt <= s.now.Unix():
		return "the message has expired"
	}
	if len(m.properties) > 0 {
		var p packet.Publish
		if p.Decode(packet.V5, 0, append([]byte("\x00\x01t"), m.properties...)) != nil {
			return corrupt
		}
		m.Properties = p.Properties
	}
	m.At, m.HasUsername = s.saved, m.Username != ""
	if m.expiresAt != 0 {
		m.HasExpiry, m.Expiry = true, uint32(min(m.expiresAt-s.saved.Unix(), math.MaxUint32))
	}
	return ""
}

// skip counts an item that is not migrated. It is missing if the reason is damage to the file.
func (s *dbImporter) skip(kind inventory.Kind, name, why, todo string) {
	if why == corrupt {
		s.missing(kind, name, 1, why, saveAgain)
	} else {
		s.left(kind, name, 1, why, todo)
	}
}

// lookup returns a message that can be migrated. Otherwise it counts the message in a row and returns nil.
func (s *dbImporter) lookup(kind inventory.Kind, id uint64) *dbMessage {
	m := s.db.messages[id]
	if m == nil {
		s.missing(kind, s.file, 1, "the message is not in the file", saveAgain)
	} else if why := s.rejected[id]; why != "" {
		s.skip(kind, s.file, why, "")
		return nil
	}
	return m
}

func (s *dbImporter) variantOf(as variant) *engine.Message {
	if s.variants[as] == nil {
		m := s.db.messages[as.message].Message
		m.QoS, m.Retain = as.qos, as.retain
		s.variants[as] = &m
	}
	return s.variants[as]
}

// retained imports the last of the given messages for each topic.
func (s *dbImporter) retained(ids []uint64) {
	last := map[string]int{}
	for i, id := range ids {
		if m := s.db.messages[id]; m != nil {
			last[m.Topic] = i
		}
	}
	for i, id := range ids {
		switch m := s.lookup(inventory.Retained, id); {
		case m == nil:
		case last[m.Topic] != i || len(m.Payload) == 0:
			s.left(inventory.Retained, s.file, 1, "replaced or cleared by a later message", "")
		case s.revoked(m):
			s.left(inventory.Retained, s.file, 1, "mosquitto withheld the message, because its publisher may no longer publish to that topic", "to migrate it, set check_retain_source false and run the plan again")
		default:
			s.inv.Retained = append(s.inv.Retained, s.variantOf(variant{id, m.QoS, true}))
			s.whole(inventory.Retained, s.file, 1, "")
		}
	}
}

// revoked reports whether the publisher of a retained message is known to have lost the permission to publish it.
func (s *dbImporter) revoked(m *dbMessage) bool {
	p := s.policyAt(m.port)
	if p == nil || p.partial || m.port == 0 || m.From == "" || !s.conf.global.flag("check_retain_source", true) {
		return false
	}
	return !allows(resolve(p.of(m.Username).write, m.Username, m.From), m.Topic)
}

// policyAt returns the rules that applied on a port, or nil if none did. If the port does not identify one listener, it
// returns the strictest rules.
func (s *dbImporter) policyAt(port uint16) *policy {
	if s.policy == nil {
		return nil
	}
	var at []*listener
	for _, l := range s.conf.listeners {
		if port != 0 && l.port == strconv.Itoa(int(port)) {
			at = append(at, l)
		}
	}
	if at == nil {
		at = s.conf.listeners
	}
	var p *policy
	for _, l := range at {
		own := cmp.Or(l.policy, s.policy)
		switch {
		case !l.hasRules():
		case l.conflicting, p != nil && !slices.Equal(p.sources, own.sources):
			return &policy{partial: true}
		default:
			p = own
		}
	}
	return p
}
