// Package inventory describes another broker's configuration and data in Lacewing's terms. Each source reader produces
// an [Inventory], which the migrate command prints as a plan or imports into a node.
package inventory

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Kind is a category of items, such as users or retained messages.
type Kind string

// The kinds, in the order in which a plan shows them.
const (
	Settings      Kind = "settings"
	Plugins       Kind = "plugins"
	Certificates  Kind = "certificates"
	Rules         Kind = "rules"      // access rules
	UserRules     Kind = "user_rules" // the lists of access rules of usernames
	Users         Kind = "users"      // device logins, by username or client ID
	Admins        Kind = "admins"
	Applications  Kind = "applications" // API keys
	Bans          Kind = "bans"
	Retained      Kind = "retained"
	Sessions      Kind = "sessions"
	Subscriptions Kind = "subscriptions"
	Queued        Kind = "queued"
	Delayed       Kind = "delayed"
	Sinks         Kind = "sinks"
	SQLRules      Kind = "sql_rules" // rules of the rule engine
	Other         Kind = "other"     // files, tables and API calls that are not used
)

// Result says whether an item is migrated.
type Result string

// The results.
const (
	Whole   Result = "whole"   // migrated as is
	Changed Result = "changed" // migrated with changes
	Left    Result = "left"    // not migrated
)

// Row is one line of a plan. It must not contain secrets.
type Row struct {
	Kind   Kind   `json:"kind"`
	Name   string `json:"name"` // the key, file, table or API call
	Count  int    `json:"count"`
	Result Result `json:"result"`
	Why    string `json:"why"`
	Todo   string `json:"todo"` // what the operator must do; may be empty
	// Missing marks something that the source has and that a migration needs, but that cannot be read or imported. A run
	// imports everything else and then fails.
	Missing bool `json:"missing"`
	// Open marks a restriction of the source that a node cannot enforce. A run refuses to start.
	Open bool `json:"open"`
	// IsMistake marks a line that the source would not accept either, or whose value a node refuses. It stops a start from the source.
	IsMistake bool `json:"-"`
	// Elsewhere marks a row that only says that this source cannot list the kind. The row is dropped if another source
	// lists that kind.
	Elsewhere bool `json:"-"`
	// Leads marks a difference that can silence clients without an error. The plan and the report begin with it.
	Leads bool `json:"-"`
}

// Inventory is the content of one source. Readers must maintain these invariants:
//
//   - Everything in the source is accounted for by a row.
//   - For the kinds UserRules to Delayed, the rows that are not Left add up to the number of items.
//   - Every kind that the source lists has a row that is not Left, even with a count of 0.
//   - An item that a node would refuse appears only in a Left row.
type Inventory struct {
	Broker string // for example "EMQ X 3.0.1" or "mosquitto"
	Rows   []Row

	Settings map[string]string // by canonical Lacewing key, with values in configuration file syntax
	Files    map[string][]byte // certificates and private keys, by the key that refers to them; not in Settings
	Paths    map[string]string // the absolute paths of those Files that are one file at the source, which may be renewed
	Plugins  []string          // plugins to load, without the name prefix; the last one is consulted first
	Rules    string            // a complete acl.conf, or empty
	// FirstRules are access rules from a database, in acl.conf syntax. They are checked before Rules, or before the
	// node's own rules if Rules is empty.
	FirstRules string
	// RulesAllowAll means that Rules only express that the source has no access rules.
	RulesAllowAll bool
	// Complete means that Settings define all of the source's listeners and zones.
	Complete bool

	AccessLists  []*raftstore.AccessList // checked before FirstRules and Rules
	Users        []User
	Admins       []Admin
	Applications []Application
	Bans         []raftstore.Ban
	Retained     []*engine.Message
	Sessions     []Session
	Delayed      []DelayedMessage
	Sinks        []rules.Sink
	SQLRules     []rules.Rule

	// The fields below describe a running broker.
	Live      bool             // Retained was read from the running broker, and so is newer than any file
	Connected *int             // number of connected clients; nil if the source does not report it
	Nodes     int              // number of nodes; 0 if the source does not report it
	Queues    map[string]Queue // by client ID; only those that the source reports
	// FragileSessions means that the broker loses a session that is resumed at another of its nodes.
	FragileSessions bool
	// UnflaggedRetained means that the broker sends stored messages without the retain flag.
	UnflaggedRetained bool
}

// Queue is the state of a session's queue at the old broker.
type Queue struct {
	Length  int64  `json:"length"`
	Limit   int64  `json:"limit"`   // 0 means no limit
	Dropped *int64 `json:"dropped"` // nil if the source does not report it
}

// Password is a password in the form in which the other broker stored it.
type Password struct {
	Algo       string // as in raftstore.Foreign
	Salt       []byte
	Hash       []byte // raw bytes, not hexadecimal
	Iterations int
}

// User is a device login.
type User struct {
	Plugin    string // auth_username or auth_clientid
	Name      string
	Password  Password
	Superuser bool
}

// Admin is a user of the console and the REST API.
type Admin struct {
	Name, Tags string
	Role       string // empty for admin
	Password   Password
}

// Application is an API key. EMQ calls it an application.
type Application struct {
	raftstore.Application // only the ID, the texts, the status and the expiry are set
	Secret                string
	Role                  string    // empty for admin
	SecretHash            *Password // replaces Secret if the source stores only a hash
}

// Session is a persistent session.
type Session = engine.ImportedSession

// DelayedMessage is a message to be published at Due. Its topic has no $delayed prefix.
type DelayedMessage struct {
	Due     time.Time
	Message *engine.Message
}
