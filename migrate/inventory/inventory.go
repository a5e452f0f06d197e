// Package inventory describes another broker's configuration and data in Lacewing's terms. Each source reader produces
// an [Inventory], which the migrate command prints as a plan or imports into a node.
package inventory

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Kind is a category of items, such as users or retained messages.
type Kind string

// The kinds, in the order in which a plan shows them.
const (
	Settings      Kind = "settings"
	Plugins       Kind = "plugins"
	Certificates  Kind = "certificates"
	Rules         Kind = "rules"
	Users         Kind = "users" // device logins, by username or client ID
	Admins        Kind = "admins"
	Applications  Kind = "applications" // API keys
	Bans          Kind = "bans"
	Retained      Kind = "retained"
	Sessions      Kind = "sessions"
	Subscriptions Kind = "subscriptions"
	Queued        Kind = "queued"
	Delayed       Kind = "delayed"
	Other         Kind = "other" // files, tables and API calls that are not used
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
	// Elsewhere marks a row that only says that this source cannot list the kind. The row is dropped if another source
	// lists that kind.
	Elsewhere bool `json:"-"`
}

// Inventory is the content of one source. Readers must maintain these invariants:
//
//   - Everything in the source is accounted for by a row.
//   - For the kinds Users to Delayed, the rows that are not Left add up to the number of items.
//   - Every kind that the source lists has a row that is not Left, even with a count of 0.
//   - An item that a node would refuse appears only in a Left row.
type Inventory struct {
	Broker string // for example "EMQ X 3.0.1" or "mosquitto"
	Rows   []Row

	Settings map[string]string // by canonical Lacewing key, with values in configuration file syntax
	Files    map[string][]byte // certificates and private keys, by the key that refers to them; not in Settings
	Plugins  []string          // plugins to load, without the name prefix; the last one is consulted first
	Rules    string            // a complete acl.conf, or empty
	// FirstRules are access rules from a database, in acl.conf syntax. They are checked before Rules, or before the
	// node's own rules if Rules is empty.
	FirstRules string

	Users        []User
	Admins       []Admin
	Applications []Application
	Bans         []raftstore.Ban
	Retained     []*engine.Message
	Sessions     []Session
	Delayed      []DelayedMessage

	Connected *int // number of clients connected to the old broker; nil if the source does not report it
}

// Password is a password in the form in which the other broker stored it.
type Password struct {
	// Algo names the algorithm that produced Hash:
	//
	//	plain                     the password itself
	//	md5, sha, sha256, sha512  digest of Salt, then the password
	//	sha512-suffix             digest of the password, then Salt
	//	pbkdf2-sha512             PBKDF2 with Salt and Iterations
	//	argon2id, bcrypt          the complete encoded hash, starting with $argon2id$ or $2
	Algo       string
	Salt       []byte
	Hash       []byte // raw bytes, not hexadecimal
	Iterations int
}

// User is a device login.
type User struct {
	Plugin   string // auth_username or auth_clientid
	Name     string
	Password Password
}

// Admin is a user of the console and the REST API.
type Admin struct {
	Name, Tags string
	Password   Password
}

// Application is an API key. EMQ calls it an application.
type Application struct {
	raftstore.Application // Sealed is not set
	Secret                string
}

// Session is a persistent session.
type Session = engine.ImportedSession

// DelayedMessage is a message to be published at Due. Its topic has no $delayed prefix.
type DelayedMessage struct {
	Due     time.Time
	Message *engine.Message
}
