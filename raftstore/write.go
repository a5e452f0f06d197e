package raftstore

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// Maximum field sizes in bytes. A longer value is an [ErrInvalid].
const (
	maxName  = 1024     // names and identifiers
	maxText  = 4096     // descriptions, tags, reasons
	maxValue = 64 << 10 // a configuration value
	maxWho   = 64 << 10 // a client identifier
)

func checkName(what, s string, most int) error {
	switch {
	case s == "":
		return invalid("%s is empty", what)
	case len(s) > most:
		return invalid("%s is longer than %d bytes", what, most)
	case !utf8.ValidString(s) || strings.ContainsRune(s, 0):
		return invalid("%s must be valid UTF-8 without NUL characters", what)
	}
	return nil
}

func checkText(what, s string, most int) error {
	if s == "" {
		return nil
	}
	return checkName(what, s, most)
}

func firstOf(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// doTo applies a command to an existing row. A name that is not valid UTF-8 matches no row, and must not be encoded,
// because JSON would turn it into a different name.
func (s *Store) doTo(ctx context.Context, name string, k kind, body any) error {
	if !utf8.ValidString(name) {
		return ErrNotFound
	}
	return s.do(ctx, k, body)
}

// CreateUser creates an admin user with the role admin. See [Store.CreateUserWithRole].
func (s *Store) CreateUser(ctx context.Context, name, password, tags string) error {
	return s.CreateUserWithRole(ctx, name, password, tags, "")
}

// UpdateUserTags replaces the tags of an admin user. Error: [ErrNotFound].
func (s *Store) UpdateUserTags(ctx context.Context, name, tags string) error {
	if err := checkText("tags", tags, maxText); err != nil {
		return err
	}
	return s.doTo(ctx, name, cmdUserTags, userTags{name, tags})
}

// SetUserPassword replaces the password of an admin user. Errors:
// [ErrNotFound], [ErrInvalid].
func (s *Store) SetUserPassword(ctx context.Context, name, password string) error {
	if err := checkName("password", password, maxText); err != nil {
		return err
	}
	h, err := HashPassword(password)
	if err != nil {
		return err
	}
	return s.doTo(ctx, name, cmdUserPassword, userPassword{Name: name, Hash: h})
}

// DeleteUser deletes an admin user. Errors: [ErrNotFound], and [ErrLastAdmin] once the cluster uses roles or the audit log.
func (s *Store) DeleteUser(ctx context.Context, name string) error {
	return s.doTo(ctx, name, cmdDeleteUser, byName{name})
}

// CreateApplication creates an API key from the fields ID, Name, Desc, Status, Expired, Role, Roles and Topics, and returns its secret.
// If secret is empty, a random one is generated. Errors: [ErrExists], [ErrLimit], [ErrInvalid], [ErrOlderNode].
func (s *Store) CreateApplication(ctx context.Context, a Application, secret string) (string, error) {
	if err := firstOf(checkName("API key ID", a.ID, maxName), checkApplication(a), checkText("secret", secret, maxText)); err != nil {
		return "", err
	}
	if secret == "" {
		var b [24]byte
		rand.Read(b[:]) // never returns an error
		secret = base64.RawURLEncoding.EncodeToString(b[:])
	}
	seal, err := s.awaitSealer(ctx)
	if err != nil {
		return "", err
	}
	a.Created = time.Now().Unix()
	a.Sealed = seal.seal([]byte(secret), a.ID)
	return secret, s.addApplication(ctx, a)
}

// UpdateApplication replaces Name, Desc, Status and Expired of the application
// a.ID. Errors: [ErrNotFound], [ErrInvalid].
func (s *Store) UpdateApplication(ctx context.Context, a Application) error {
	if err := checkApplication(a); err != nil {
		return err
	}
	a.Created, a.Sealed = 0, nil
	return s.doTo(ctx, a.ID, cmdUpdateApplication, updateApplication{a})
}

func checkApplication(a Application) error {
	if a.Expired < 0 {
		return invalid("expired is before 1970")
	}
	return firstOf(checkText("name", a.Name, maxText), checkText("desc", a.Desc, maxText))
}

// DeleteApplication deletes an application. Error: [ErrNotFound].
func (s *Store) DeleteApplication(ctx context.Context, id string) error {
	return s.doTo(ctx, id, cmdDeleteApplication, byName{id})
}

// PutBan adds a ban, or replaces the one with the same As and Who. Errors: [ErrLimit], [ErrInvalid] (an unknown As, or
// an empty or malformed Who).
func (s *Store) PutBan(ctx context.Context, b Ban) error {
	switch b.As {
	case BanClientID, BanUsername:
	case BanIPAddress:
		if _, ok := ipaddr.ParseRange(b.Who); !ok {
			return invalid("%q is not an IP address or a CIDR range such as 10.0.0.0/8", b.Who)
		}
		b.Who = ipaddr.Canonical(b.Who)
	default:
		return invalid("unknown ban type %q: use client_id, username or ip_address", b.As)
	}
	if b.Until < 0 {
		return invalid("until is before 1970")
	}
	if err := firstOf(checkName("who", b.Who, maxWho), checkText("reason", b.Reason, maxText), checkText("by", b.By, maxText), checkText("desc", b.Desc, maxText)); err != nil {
		return err
	}
	return s.do(ctx, cmdPutBan, putBan{b, s.limits.Bans})
}

// DeleteBan lifts a ban. Error: [ErrNotFound].
func (s *Store) DeleteBan(ctx context.Context, as, who string) error {
	return s.doTo(ctx, as+who, cmdDeleteBan, deleteBan{as, canonicalWho(as, who)})
}

// SweepBans deletes the bans that have expired by now. It writes nothing if there are none.
func (s *Store) SweepBans(ctx context.Context, now time.Time) error {
	if end, ok := s.View().NextBanEnd(); !ok || end.After(now) {
		return nil
	}
	return s.do(ctx, cmdSweepBans, sweepBans{now.Unix()})
}

// SetConfig sets a configuration value for one node, or for all nodes if scope is [Cluster]. The last write wins: a
// cluster-wide value removes the nodes' own values for that key, including those in a whole plugin configuration. Errors:
// [ErrLimit], [ErrInvalid].
func (s *Store) SetConfig(ctx context.Context, scope, key, value string) error {
	if err := firstOf(checkText("node", scope, maxName), checkName("key", key, maxName), checkText("value", value, maxValue)); err != nil {
		return err
	}
	return s.do(ctx, cmdSetConfig, setConfig{scope, key, value, s.limits.Overrides})
}

// DeleteConfig removes a configuration value. Error: [ErrNotFound].
func (s *Store) DeleteConfig(ctx context.Context, scope, key string) error {
	return s.doTo(ctx, scope+key, cmdDeleteConfig, deleteConfig{scope, key})
}

// SetClusterPluginState records whether a plugin is to be loaded on the nodes that join later. It appears in the PluginStates of
// [Cluster]. Errors: [ErrLimit], [ErrInvalid].
func (s *Store) SetClusterPluginState(ctx context.Context, plugin string, loaded bool) error {
	if err := checkName("plugin", plugin, maxName); err != nil {
		return err
	}
	return s.do(ctx, cmdPluginState, pluginState{Cluster, plugin, loaded, s.limits.Plugins})
}

// SetPluginState records whether a plugin is to be loaded on a node. Errors: [ErrLimit], [ErrInvalid].
func (s *Store) SetPluginState(ctx context.Context, node, plugin string, loaded bool) error {
	if err := firstOf(checkName("node", node, maxName), checkName("plugin", plugin, maxName)); err != nil {
		return err
	}
	err := s.do(ctx, cmdPluginState, pluginState{node, plugin, loaded, s.limits.Plugins})
	if err != nil || !s.View().hasInheritedMark(node, plugin) {
		return err
	}
	return s.do(ctx, cmdPluginState, pluginState{node, inheritedPrefix + plugin, false, s.limits.Plugins})
}

// PutCredential stores a credential from [NewCredential]. An existing credential keeps its superuser flag. Errors:
// [ErrExists] or [ErrNotFound], depending on when; [ErrLimit]; [ErrInvalid].
func (s *Store) PutCredential(ctx context.Context, c Credential, when When) error {
	if err := checkCredential(c); err != nil {
		return err
	}
	return s.do(ctx, cmdPutCredential, putCredential{
		Cred: c, When: when, Max: s.limits.Credentials, NoSuperusers: ExcludesSuperusers(ctx), Revocation: revocationOf(ctx), ConfineAt: s.confinementTime(ctx),
	})
}

// DeleteCredential deletes a credential. Error: [ErrNotFound].
func (s *Store) DeleteCredential(ctx context.Context, kind, id string) error {
	return s.doTo(ctx, kind+id, cmdDeleteCredential, deleteCredential{Kind: kind, ID: id, NoSuperusers: ExcludesSuperusers(ctx)})
}
