package emq

import (
	"cmp"
	"crypto/md5"
	"encoding/hex"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Size limits of a node, in bytes.
const (
	maxName = 1024
	maxText = 4096
)

const saltSize = 4

var (
	malformed   = missing("records in an unknown format", "create them again by hand")
	invalidName = missing("the name or secret is empty, too long or not valid UTF-8", "create them again by hand")
	duplicate   = left("duplicate name: an earlier entry is migrated instead", "")
	noHash      = missing("the password is missing or stored in an unknown format", "set new passwords for them")
)

func isName(s string, limit int) bool {
	return s != "" && len(s) <= limit && packet.ValidString([]byte(s))
}

// cleanText truncates and repairs free text, so that a node accepts it.
func cleanText(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s[:min(len(s), maxText)], "\x00", ""), "?")
}

var digests = map[int]string{16: "md5", 20: "sha", 32: "sha256", 64: "sha512"}

// hexPassword parses a device password as EMQ 3.x and 4.x store it: a salt (absent in 4.1), followed by a hexadecimal
// digest whose length identifies the algorithm. Hash is empty if the format is unknown.
func hexPassword(stored string) inventory.Password {
	if len(stored) > 2*saltSize && stored[:saltSize] == stored[saltSize:2*saltSize] && !isDigest(stored) {
		return clearPassword(stored[2*saltSize:])
	}
	for _, n := range []int{0, saltSize} {
		if len(stored) > n && isDigest(stored[n:]) {
			hash, _ := hex.DecodeString(stored[n:]) // validated by isDigest
			return inventory.Password{Algo: digests[len(hash)], Salt: []byte(stored[:n]), Hash: hash}
		}
	}
	return inventory.Password{}
}

func isDigest(text string) bool {
	hash, err := hex.DecodeString(text)
	return err == nil && digests[len(hash)] != ""
}

// md5Password parses an admin password, or a device password of EMQ 2.x.
func md5Password(stored string) inventory.Password {
	if len(stored) != saltSize+md5.Size {
		return inventory.Password{}
	}
	return inventory.Password{Algo: "md5", Salt: []byte(stored[:saltSize]), Hash: []byte(stored[saltSize:])}
}

// firstSeen records a name, and reports whether it is new in its category.
func (r *reader) firstSeen(category, name string) bool {
	was := r.seen[[2]string{category, name}]
	r.seen[[2]string{category, name}] = true
	return !was
}

// addUser adds a device login. The parameter as is "username" or "clientid".
func (r *reader) addUser(source, as, name string, p inventory.Password, f outcome) {
	r.addLogin(source, as, name, p, false, f)
}

// addLogin is addUser for a source that knows superusers.
func (r *reader) addLogin(source, as, name string, p inventory.Password, super bool, f outcome) {
	switch {
	case as != "username" && as != "clientid":
		f = malformed
	case !isName(name, packet.MaxString):
		f = invalidName
	case len(p.Hash) == 0:
		f = noHash
		r.noteLostAuth(source) // otherwise anyone could log in under that name
	case !r.firstSeen(as, name):
		f = duplicate
	default:
		r.Users = append(r.Users, inventory.User{Plugin: "auth_" + as, Name: name, Password: p, Superuser: super})
	}
	r.count(inventory.Users, source, 1, f)
}

func (r *reader) loginType() string { return cmp.Or(r.hints["auth.mnesia.as"], "username") }

// addUser41 adds a login of EMQX 4.1 or early 4.2, which do not record whether it is a username or a client ID.
func (r *reader) addUser41(source, login string, p inventory.Password, super bool) {
	f := whole
	if r.hints["auth.mnesia.as"] == "" {
		f = changed("the logins are assumed to be usernames", `if they are client IDs, use the whole installation as the source, or add "auth.mnesia.as": "clientid" to the export`)
	}
	r.addLogin(source, r.loginType(), login, p, super, f)
}

func (r *reader) addAdmin(source string, a inventory.Admin) {
	f := whole
	switch {
	case !isName(a.Name, maxName):
		f = invalidName
	case len(a.Password.Hash) == 0:
		f = noHash
	case !r.firstSeen("admin", a.Name):
		f = duplicate
	default:
		a.Tags = cleanText(a.Tags)
		r.Admins = append(r.Admins, a)
	}
	r.count(inventory.Admins, source, 1, f)
}

func (r *reader) addApplication(source string, a raftstore.Application, secret string) {
	r.addKey(source, inventory.Application{Application: a, Secret: secret})
}

// addKey adds an API key, with its secret or the hash of its secret.
func (r *reader) addKey(source string, a inventory.Application) {
	f := whole
	switch {
	case !isName(a.ID, maxName) || a.SecretHash == nil && !isName(a.Secret, maxText) || a.Expired < 0:
		f = invalidName
	case a.SecretHash != nil && len(a.SecretHash.Hash) == 0:
		f = malformed
	case a.Secret == "public":
		f = left("the secret is EMQX's publicly known default", "create the API key again with a new secret")
	case !r.firstSeen("application", a.ID):
		f = duplicate
	default:
		a.Name, a.Desc = cleanText(a.Name), cleanText(a.Desc)
		r.Applications = append(r.Applications, a)
	}
	r.count(inventory.Applications, source, 1, f)
}

var banKinds = map[string]string{
	"client_id": raftstore.BanClientID, "clientid": raftstore.BanClientID, "username": raftstore.BanUsername,
	"ip_address": raftstore.BanIPAddress, "ipaddr": raftstore.BanIPAddress, "peerhost": raftstore.BanIPAddress,
	"peerhost_net": raftstore.BanIPAddress,
}

// addBan adds a ban. b.As is in EMQ's spelling.
func (r *reader) addBan(source string, b raftstore.Ban) {
	f := whole
	if b.As = banKinds[b.As]; b.As == raftstore.BanIPAddress {
		if _, ok := ipaddr.ParseRange(b.Who); !ok {
			b.As = ""
		}
		b.Who = ipaddr.Canonical(b.Who)
		if r.major < 4 {
			f = changed("Lacewing enforces bans by IP address, which EMQ X 3.0 did not", "check that none of your devices uses this address")
		}
	}
	switch {
	case b.As == "":
		f = malformed
	case !isName(b.Who, packet.MaxString):
		f = invalidName
	case b.Until < 0 || b.Ended(r.now):
		f = left("the bans have expired", "")
	case !r.firstSeen("ban "+b.As, b.Who):
		f = duplicate
	default:
		b.Reason, b.By, b.Desc = cleanText(b.Reason), cleanText(b.By), cleanText(b.Desc)
		r.Bans = append(r.Bans, b)
	}
	r.count(inventory.Bans, source, 1, f)
}
