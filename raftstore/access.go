package raftstore

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Limits of the access rules.
const (
	MaxAccessRules   = 4 << 20 // bytes in one version
	accessVersions   = 20
	accessHistoryMax = 16 << 20 // bytes in all versions
)

// FromFile is a pseudo-key in the configuration of a plugin. Its value names a key that follows the configuration file
// again, although a stored configuration otherwise replaces all of the file's values for the plugin.
const FromFile = "$file"

// AccessVersion is one version of the cluster's access rules. The store does not interpret the text.
type AccessVersion struct {
	Number  int    `json:"number"` // starts at 1
	Time    int64  `json:"time"`   // Unix time in nanoseconds
	By      string `json:"by"`
	Comment string `json:"comment"`
	Rules   int    `json:"rules"` // number of rules in Text
	// Text is empty in a version that returns the nodes to their own ACL files. It is stored in base64, whose size is
	// predictable, and must not be modified.
	Text []byte `json:"text"`
}

// accessTable holds the versions of the access rules.
type accessTable struct {
	used     bool            // the log may contain a command of this file
	versions []AccessVersion // oldest first; never modified in place
}

func (t *accessTable) write(w *streamWriter) {
	if t.used {
		w.record(recAccessUsed, struct{}{})
	}
	for _, v := range t.versions {
		w.record(recAccessRules, v)
	}
}

func (t *accessTable) read(r record, j []byte) error {
	t.used = true
	if r == recAccessUsed {
		return nil
	}
	return readInto(j, func(v AccessVersion) { t.versions = append(t.versions, v) })
}

// The command bodies.
type (
	putAccessRules struct {
		Version  AccessVersion `json:"version"`
		Max      int           `json:"max"`
		MaxBytes int           `json:"max_bytes"`
	}
	putCredentials struct {
		Creds        []Credential `json:"creds"`
		Existing     Existing     `json:"existing"`
		Max          int          `json:"max"`
		NoSuperusers bool         `json:"no_superusers,omitempty"` // see WithoutSuperusers
		Revocation   Revocation   `json:"revocation,omitempty"`
		ConfineAt    int64        `json:"confine_at,omitempty"` // as in putCredential
	}
	dropPluginConfig struct {
		Node   string `json:"node"`
		Plugin string `json:"plugin"`
	}
)

// Existing says what [Store.PutCredentials] does with a credential that exists.
type Existing uint8

// The values of Existing.
const (
	FailIfExisting  Existing = 0
	SkipExisting    Existing = 1
	ReplaceExisting Existing = 2
)

// localizeAccess keeps the marks of the tables that the log has used, which a backup may lack.
func (s *Store) localizeAccess(st *state) {
	now := s.fsm.view()
	st.lists.used = st.lists.used || now.lists.used
	st.access.used = len(st.access.versions) > 0 || now.access.used
	st.provisioning = st.provisioning || now.provisioning
}

// AccessRules returns the latest version of the access rules, or the zero value if there is none. inUse is false if the
// nodes use their own ACL files.
func (v View) AccessRules() (latest AccessVersion, inUse bool) {
	if all := v.s.access.versions; len(all) > 0 {
		latest = all[len(all)-1]
	}
	return latest, len(latest.Text) > 0
}

// AccessVersions returns the stored versions of the access rules, oldest first.
func (v View) AccessVersions() []AccessVersion { return slices.Clone(v.s.access.versions) }

// PutAccessRules adds a version, whose Number must follow that of the latest one, and discards the oldest versions
// beyond the limits. Errors: [ErrExists] if another version was added first, [ErrInvalid].
func (s *Store) PutAccessRules(ctx context.Context, v AccessVersion) error {
	if len(v.Text) > MaxAccessRules {
		return invalid("the rules are larger than %d MB", MaxAccessRules>>20)
	}
	if err := firstOf(checkText("author", v.By, maxText), checkText("comment", v.Comment, maxText)); err != nil {
		return err
	}
	return s.do(ctx, cmdPutAccessRules, putAccessRules{v, accessVersions, accessHistoryMax})
}

func (s *state) putAccessRules(c *putAccessRules) (outcome, changes) {
	s.access.used = true
	if latest, _ := (View{s: s}).AccessRules(); c.Version.Number != latest.Number+1 {
		return exists, 0
	}
	all := s.access.versions
	first, size := len(all), len(c.Version.Text)
	for ; first > 0 && len(all)-first+1 < c.Max && size+len(all[first-1].Text) <= c.MaxBytes; first-- {
		size += len(all[first-1].Text)
	}
	s.access.versions = slices.Concat(all[first:], []AccessVersion{c.Version})
	return done, changed(AccessRules)
}

// CheckCredentialID returns an error that wraps [ErrInvalid] if id cannot identify a credential.
func CheckCredentialID(id string) error { return checkName("the name", id, maxWho) }

// CredentialLimit returns how many credentials the store holds at most.
func (s *Store) CredentialLimit() int { return s.limits.Credentials }

// CredentialRoom returns how many more credentials the store accepts.
func (s *Store) CredentialRoom() int { return s.limits.Credentials - tree.Len(s.fsm.view().creds) }

// PutCredentials stores all of the credentials or none. Errors: [ErrExists], [ErrLimit], [ErrInvalid].
func (s *Store) PutCredentials(ctx context.Context, creds []Credential, existing Existing) error {
	for _, c := range creds {
		if err := checkCredential(c); err != nil {
			return err
		}
	}
	return s.do(ctx, cmdPutCredentials, putCredentials{creds, existing, s.limits.Credentials, ExcludesSuperusers(ctx), revocationOf(ctx), s.confinementTime(ctx)})
}

func (s *state) putCredentials(c *putCredentials) (outcome, changes) {
	s.access.used = true
	next, ch, batch := *s, changed(Credentials), new(tree.Batch)
	for _, cred := range c.Creds {
		switch old, there := next.credential(cred.Kind, cred.ID); {
		case !there && tree.Len(next.creds) >= c.Max:
			return tooMany, 0
		case there && c.Existing == FailIfExisting:
			return exists, 0
		case there && c.Existing == SkipExisting:
		case c.NoSuperusers && (old.Superuser || cred.Superuser):
			return isSuperuser, 0
		case there:
			ch |= next.replaceCredential(batch, old, cred, c.Revocation)
		default:
			confined, ok := next.lists.confineNewUser(cred.ID, c.ConfineAt, c.Max)
			if !ok {
				return tooMany, 0
			}
			ch |= confined | next.replaceCredential(batch, old, cred, c.Revocation)
		}
	}
	*s = next
	return done, ch
}

// EachCredential calls visit for the credentials of one kind whose ID sorts after the given one, in order, until visit
// returns false.
func (v View) EachCredential(kind, after string, visit func(Credential) bool) {
	v.s.walkCredentials(tree.Rank(v.s.creds, pairKey(kind, after+"\x00")), func(c Credential) bool { return c.Kind == kind && visit(c) })
}

func (s *state) dropPluginConfig(c *dropPluginConfig) (outcome, changes) {
	s.access.used = true
	return dropFrom(&s.plugins, pairKey(c.Node, c.Plugin), PluginConfigs)
}

// Subject has the names and the address by which bans match a client. With FoldClientID or FoldUsername, that name also matches in
// other spellings.
type Subject struct {
	ClientID, Username         string
	FoldClientID, FoldUsername bool
	Addr                       netip.Addr
}

// Disconnects reports whether an active ban ends the connection of a client, because it has Disconnect or is older than the connection.
func (v View) Disconnects(c Subject, connectedAt, now time.Time) bool {
	return v.hasBan(c, now, func(b Ban) bool { return b.Disconnect || b.Stored != 0 && connectedAt.After(time.Unix(0, b.Stored)) })
}

// DropsWill reports whether an active ban with DropsWill matches a client.
func (v View) DropsWill(c Subject, now time.Time) bool {
	return v.hasBan(c, now, func(b Ban) bool { return b.DropsWill })
}

// hasBan reports whether accepts is true for an active ban that matches a client.
func (v View) hasBan(c Subject, now time.Time, accepts func(Ban) bool) (found bool) {
	_, found = v.findBan(c, now, accepts)
	return found
}

// EachBan calls visit for the bans of one type in order, including those that have expired.
func (v View) EachBan(as string, visit func(Ban)) {
	tree.WalkPrefix(v.s.bans, pairKey(as, ""), func(_ string, b Ban) { visit(b) })
}

// NewBans calls visit for each ban that an earlier view lacks or has in another form. It takes time in proportion to the number of
// changes, unless a snapshot has replaced the tables.
func (v View) NewBans(earlier View, visit func(Ban)) {
	tree.Diff(v.s.bans, earlier.s.bans, func(a, b Ban) bool { return a == b }, func(key string) {
		if b, ok := tree.Get(v.s.bans, key); ok {
			visit(b)
		}
	})
}
