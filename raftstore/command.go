package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
)

// kind is the type of a command. A command is a log entry with this layout:
//
//	byte 0      type
//	byte 1      version
//	byte 2-17   request ID, chosen by the proposer and the same in every retry
//	byte 18-25  version 2 only: how many requests the proposer had seen applied when this one began
//	the rest    body, JSON
//
// The proposer supplies times, identifiers, salts, hashes and limits, so applying a command depends only on the command
// and the tables.
type kind uint8

// The command types. Numbers are never reused, and a retired type keeps its line. A node may ignore an unknown type
// that is at least skippable.
const (
	cmdCreateUser        kind = 1
	cmdUserTags          kind = 2
	cmdUserPassword      kind = 3
	cmdDeleteUser        kind = 4
	cmdCreateApplication kind = 5
	cmdUpdateApplication kind = 6
	cmdDeleteApplication kind = 7
	cmdPutBan            kind = 8
	cmdDeleteBan         kind = 9
	cmdSweepBans         kind = 10
	cmdSetConfig         kind = 11
	cmdDeleteConfig      kind = 12
	cmdPluginState       kind = 13
	cmdPluginConfig      kind = 14
	cmdPutCredential     kind = 15
	cmdDeleteCredential  kind = 16
	cmdPutMember         kind = 17
	cmdDropMember        kind = 18
	cmdClusterKey        kind = 19
	cmdChangeRules       kind = 38
	cmdPutLiveness       kind = 20
	cmdPutHome           kind = 21
	cmdCreateRestricted  kind = 22
	cmdSetRole           kind = 23
	cmdAppendAudit       kind = 24
	cmdExpireAudit       kind = 25
	cmdPutScope          kind = 26

	cmdPutAccessRules   kind = 30
	cmdPutCredentials   kind = 31
	cmdDropPluginConfig kind = 32

	cmdEditLists kind = 41

	cmdChangeStream kind = 48

	cmdChangeTenant kind = 56

	cmdDeleteDeviceUsers kind = 64

	cmdChangeGroups kind = 80

	cmdNoteConfigured kind = 88

	skippable kind = 0x80
)

const (
	undated       = 1 // version without the request count, which logs of 0.10.0 and earlier contain
	dated         = 2 // version with the request count
	requestIDSize = 16
	headerSize    = 2 + requestIDSize
	sinceSize     = 8
)

// The command bodies.
type (
	createUser struct {
		User User `json:"user"`
		Max  int  `json:"max"`
	}
	userTags struct {
		Name string `json:"name"`
		Tags string `json:"tags"`
	}
	userPassword struct {
		Name string `json:"name"`
		Hash Hash   `json:"hash"`
		Was  Hash   `json:"was,omitempty"` // apply only if this is the current hash
	}
	byName struct {
		Name string `json:"name"`
	}
	createApplication struct {
		App Application `json:"app"`
		Max int         `json:"max"`
	}
	updateApplication struct {
		App Application `json:"app"` // without the secret and the creation time
	}
	putBan struct {
		Ban Ban `json:"ban"`
		Max int `json:"max"`
	}
	deleteBan struct {
		As  string `json:"as"`
		Who string `json:"who"`
	}
	sweepBans struct {
		Now int64 `json:"now"`
	}
	setConfig struct {
		Scope string `json:"scope"`
		Key   string `json:"key"`
		Value string `json:"value"`
		Max   int    `json:"max"`
	}
	deleteConfig struct {
		Scope string `json:"scope"`
		Key   string `json:"key"`
	}
	pluginState struct {
		Node   string `json:"node"`
		Plugin string `json:"plugin"`
		Loaded bool   `json:"loaded"`
		Max    int    `json:"max"`
	}
	pluginConfig struct {
		Node   string   `json:"node"`
		Plugin string   `json:"plugin"`
		Pairs  []Pair   `json:"pairs"`
		Keys   []string `json:"keys"` // all keys of the plugin; the node's own values for them are removed
		Max    int      `json:"max"`
	}
	putCredential struct {
		Cred Credential `json:"cred"`
		When When       `json:"when"`
		Max  int        `json:"max"`
		Was  Hash       `json:"was,omitempty"` // apply only if this is the current hash
		// SetSuperuser replaces the flag of an existing credential, which is otherwise unchanged.
		SetSuperuser bool `json:"set_superuser,omitempty"`
		NoSuperusers bool `json:"no_superusers,omitempty"` // see WithoutSuperusers

		Revocation Revocation `json:"revocation,omitempty"`
		ConfineAt  int64      `json:"confine_at,omitempty"` // Unix nanoseconds; see listTable.confineNewUser
	}
	deleteCredential struct {
		Kind         string `json:"kind"`
		ID           string `json:"id"`
		NoSuperusers bool   `json:"no_superusers,omitempty"` // see WithoutSuperusers
	}
	putMember struct {
		Member   Member `json:"member"`
		Join     bool   `json:"join"`     // the row may be new
		Replaces string `json:"replaces"` // ID of a node whose rows this member takes over
		Max      int    `json:"max"`
	}
	dropMember struct {
		ID string `json:"id"`
	}
)

// When is the precondition of [Store.PutCredential].
type When uint8

// The preconditions.
const (
	Always    When = 0
	IfAbsent  When = 1 // ErrExists otherwise
	IfPresent When = 2 // ErrNotFound otherwise
)

// encode builds a log entry. since is the number of requests applied when this one began, or 0 if that is unknown.
func encode(k kind, id [requestIDSize]byte, since uint64, body any) ([]byte, error) {
	b := binary.BigEndian.AppendUint64(append([]byte{byte(k), dated}, id[:]...), since)
	j, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode command %d: %w", k, err)
	}
	return append(b, j...), nil
}

// decoded is a command with a body of one of the types above. The body is nil for an unknown type that may be skipped.
type decoded struct {
	kind  kind
	id    string
	since uint64 // 0 if unknown
	body  any
}

// decode parses a log entry. An error means that this release cannot apply it.
func decode(b []byte) (decoded, error) {
	if len(b) < headerSize {
		return decoded{}, fmt.Errorf("command is too short: %d bytes", len(b))
	}
	d := decoded{kind: kind(b[0]), id: string(b[2:headerSize])}
	switch d.kind {
	case cmdCreateUser:
		d.body = new(createUser)
	case cmdUserTags:
		d.body = new(userTags)
	case cmdUserPassword:
		d.body = new(userPassword)
	case cmdDeleteUser, cmdDeleteApplication:
		d.body = new(byName)
	case cmdCreateApplication:
		d.body = new(createApplication)
	case cmdUpdateApplication:
		d.body = new(updateApplication)
	case cmdCreateRestricted:
		d.body = new(createRestricted)
	case cmdSetRole:
		d.body = new(setRole)
	case cmdPutScope:
		d.body = new(putScope)
	case cmdAppendAudit:
		d.body = new(appendAudit)
	case cmdExpireAudit:
		d.body = new(expireAudit)
	case cmdPutBan:
		d.body = new(putBan)
	case cmdDeleteBan:
		d.body = new(deleteBan)
	case cmdSweepBans:
		d.body = new(sweepBans)
	case cmdSetConfig:
		d.body = new(setConfig)
	case cmdDeleteConfig:
		d.body = new(deleteConfig)
	case cmdPluginState:
		d.body = new(pluginState)
	case cmdPluginConfig:
		d.body = new(pluginConfig)
	case cmdPutCredential:
		d.body = new(putCredential)
	case cmdDeleteCredential:
		d.body = new(deleteCredential)
	case cmdPutCredentials:
		d.body = new(putCredentials)
	case cmdDeleteDeviceUsers:
		d.body = new(deleteDeviceUsers)
	case cmdNoteConfigured:
		d.body = new(noteConfigured)
	case cmdPutAccessRules:
		d.body = new(putAccessRules)
	case cmdEditLists:
		d.body = new(editLists)
	case cmdChangeGroups:
		d.body = new(changeGroups)
	case cmdChangeStream:
		d.body = new(changeStream)
	case cmdChangeTenant:
		d.body = new(changeTenant)
	case cmdDropPluginConfig:
		d.body = new(dropPluginConfig)
	case cmdPutMember:
		d.body = new(putMember)
	case cmdDropMember:
		d.body = new(dropMember)
	case cmdChangeRules:
		d.body = new(changeRules)
	case cmdClusterKey:
		d.body = new(clusterKey)
	case cmdPutLiveness:
		d.body = new(putLiveness)
	case cmdPutHome:
		d.body = new(putHome)
	default:
		if d.kind >= skippable {
			return d, nil
		}
		return decoded{}, fmt.Errorf("command of unknown type %d", d.kind)
	}
	body := b[headerSize:]
	switch {
	case b[1] == dated && len(body) >= sinceSize:
		d.since, body = binary.BigEndian.Uint64(body), body[sinceSize:]
	case b[1] != undated:
		return decoded{}, fmt.Errorf("command %d of unknown version %d", d.kind, b[1])
	}
	if err := unmarshal(body, d.body); err != nil {
		return decoded{}, fmt.Errorf("command %d: %w", d.kind, err)
	}
	return d, nil
}
