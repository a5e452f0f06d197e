// Package inventory is what another broker has, in the terms of Lacewing: readers of sources make one, and the command
// migrate plans with it and brings it to a node.
package inventory

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Kind is a sort of thing that a broker has.
type Kind string

// The kinds, in the order of a plan.
const (
	Settings      Kind = "settings"
	Plugins       Kind = "plugins"
	Certificates  Kind = "certificates"
	Rules         Kind = "rules"
	Users         Kind = "users" // of devices, by user name or client id
	Admins        Kind = "admins"
	Applications  Kind = "applications"
	Bans          Kind = "bans"
	Retained      Kind = "retained"
	Sessions      Kind = "sessions"
	Subscriptions Kind = "subscriptions"
	Queued        Kind = "queued"
	Delayed       Kind = "delayed"
	Other         Kind = "other" // files, tables and calls that nothing is made of
)

// Result is what becomes of something.
type Result string

// The results.
const (
	Whole   Result = "whole"
	Changed Result = "changed" // it comes in another form
	Left    Result = "left"
)

// Row is a line of a plan. It has no secrets.
type Row struct {
	Kind   Kind   `json:"kind"`
	Name   string `json:"name"` // the key, file, table or call
	Count  int    `json:"count"`
	Result Result `json:"result"`
	Why    string `json:"why"`
	Todo   string `json:"todo"` // work for a person; "" for none
	// Elsewhere marks a row that only says that this source cannot show the kind. It goes when another source does.
	Elsewhere bool `json:"-"`
}

// Inventory is what one source shows. Everything in the source is in one of Rows. From Users to Delayed, the rows of a kind
// that are not Left count exactly what the inventory has of it, and a kind that the source shows has such a row, also with
// the count 0. What a node would refuse is not in the inventory, but in a row that is Left.
type Inventory struct {
	Broker string // "EMQ X 3.0.1", "mosquitto"
	Rows   []Row

	Settings map[string]string // by the canonical keys of Lacewing, as a file has them
	Files    map[string][]byte // by the keys that name them, which Settings has not: certificates, keys
	Plugins  []string          // to load, without prefix; who is asked first comes last
	Rules    string            // a whole acl.conf; "" for none
	// FirstRules are asked before Rules, or before the node's where that is empty: those of a database, in the same syntax.
	FirstRules string

	Users        []User
	Admins       []Admin
	Applications []Application
	Bans         []raftstore.Ban
	Retained     []*engine.Message
	Sessions     []Session
	Delayed      []DelayedMessage

	Connected *int // clients that are connected there; nil: the source does not show it
}

// Password is one as the other broker has kept it.
type Password struct {
	// Algo says how Hash is made:
	//
	//	plain                     it is the password
	//	md5, sha, sha256, sha512  digest of Salt, then the password
	//	sha512-suffix             digest of the password, then Salt
	//	pbkdf2-sha512             with Salt and Iterations
	//	argon2id, bcrypt          it is the whole text, from $argon2id$ or $2 on
	Algo       string
	Salt       []byte
	Hash       []byte // bytes, not their hexadecimal text
	Iterations int
}

// User is a login of devices.
type User struct {
	Plugin   string // auth_username or auth_clientid
	Name     string
	Password Password
}

// Admin is a user of console and API.
type Admin struct {
	Name, Tags string
	Password   Password
}

// Application is one of the API v3.
type Application struct {
	raftstore.Application // without Sealed
	Secret                string
}

// Session is one that outlives its connection.
type Session = engine.ImportedSession

// DelayedMessage waits for its time, under the topic that it is published on then.
type DelayedMessage struct {
	Due     time.Time
	Message *engine.Message
}
