package emq

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const userTable5 = "emqx_authn_mnesia"

// enabled returns the enabled elements of a list in the configuration.
func enabled(list []any) (all []object) {
	for _, o := range objects(list) {
		if o.isEnabled() {
			all = append(all, o)
		}
	}
	return all
}

// translateAuthentication translates the chain of authenticators. EMQX 5 accepts everybody if the chain is empty.
// Otherwise the first authenticator that knows a client decides, and a client that none knows is rejected.
func (v *reader5) translateAuthentication() {
	chain := enabled(v.config.list("authentication"))
	if len(chain) > 0 || v.known {
		v.put("authentication", "mqtt.allow_anonymous", fmt.Sprint(len(chain) == 0))
	} else {
		v.forceSetting("mqtt.allow_anonymous", "false", changed("set to false, because the sources lack a part of the configuration, which may have authenticators", withAPI))
	}
	v.translateChains()
	switch n := len(v.tables[userTable5]); {
	case v.backends.builtIn != nil:
		v.translateUsers(v.backends.builtIn, whole)
	case n > 0 && !v.known && len(chain) == 0:
		v.translateUsers(nil, changed("no source has their authenticator, so EMQX's defaults are assumed: usernames, and SHA-256 with the salt first", withEtc))
	case n > 0:
		delete(v.tables, userTable5)
		v.count(inventory.Users, userTable5, n, left("no enabled authenticator uses these users", ""))
	}
}

// translateUsers adds the users of the built-in authenticator.
func (v *reader5) translateUsers(authenticator object, result outcome) {
	as, algorithm := authenticator.text("user_id_type"), authenticator.at("password_hash_algorithm")
	if as != "clientid" {
		as = "username"
	}
	v.loadPlugin("auth_" + as)
	// A listener without authentication accepts clients that have no username. The other listeners reject them later.
	if as == "clientid" {
		v.put("authentication", "auth.client.anonymous", "ignore")
	} else {
		v.put("authentication", "auth.user.anonymous", "ignore")
	}
	authenticator.skip("bootstrap_file", "bootstrap_type")
	algorithm.skip(hashKeys5...)
	add := func(source, name string, p inventory.Password, super bool) {
		v.addLogin(source, as, name, p, super, result)
	}
	isStored := v.take(userTable5, inventory.Users, 5, func(t term.Tuple) {
		if field(t[1], 0) != cmp.Or(v.backends.userGroup, "mqtt:global") {
			v.count(inventory.Users, userTable5, 1, missing("users of a gateway, or of an authenticator that is not migrated", "add them with lacewing ctl users add if they may use every listener"))
			return
		}
		add(userTable5, field(t[1], 1), password5(algorithm, field(t, 2), field(t, 3)), t[4] == term.Atom("true"))
	})
	if v.start != nil { // the file applies at each start, and the database only once
		v.start.UserHashes = new(scheme5(algorithm))
		stored := len(v.Users)
		maps.DeleteFunc(v.seen, func(key [2]string, _ bool) bool { return key[0] == as })
		defer func() {
			v.start.Bootstrap, v.Users = append(v.start.Bootstrap, v.Users[stored:]...), v.Users[:stored:stored]
		}()
	} else if isStored {
		return
	}
	v.count(inventory.Users, "stored device passwords", 0, elsewhere("not in these sources", withExport))
	const shipped = "auth-built-in-db-bootstrap.csv"
	name := authenticator.textOr("bootstrap_file", "${EMQX_ETC_DIR}/"+shipped)
	file := v.locate5(name)
	if file == "" {
		if name != "" && filepath.Base(name) != shipped {
			v.list(inventory.Users, name, left("the bootstrap file was not found, so its users are not created", ""))
		}
		return
	}
	users, err := readBootstrapUsers(file)
	if err != nil {
		v.reportUnreadable(filepath.Base(file), err)
	}
	for _, u := range users {
		p := clearPassword(u.text("password"))
		if authenticator.text("bootstrap_type") == "hash" {
			p = password5(algorithm, u.text("password_hash"), u.text("salt"))
		}
		source := filepath.Base(file)
		if len(p.Hash) == 0 { // the report names the user
			source += fmt.Sprintf(" user %.100s", u.text("user_id"))
		}
		add(source, u.text("user_id"), p, u.is("is_superuser"))
	}
}

// readBootstrapUsers reads a file of initial users, which is a JSON array or CSV with a header.
func readBootstrapUsers(file string) ([]object, error) {
	text, err := readText(file, maxExport)
	if err != nil {
		return nil, err
	}
	if filepath.Ext(file) == ".json" {
		var list []any
		if json.Unmarshal([]byte(text), &list) != nil {
			return nil, errors.New("not a JSON array")
		}
		return objects(list), nil
	}
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll() // its errors give a line and do not quote it
	if len(rows) > 0 && !slices.ContainsFunc(rows[0], func(name string) bool { return strings.TrimSpace(name) == "user_id" }) {
		return nil, errors.New("the first line must name the columns, such as user_id,password, separated by commas")
	}
	var users []object
	for _, row := range rows[min(1, len(rows)):] {
		u := object{}
		for i, name := range rows[0] {
			u[strings.TrimSpace(name)] = strings.TrimSpace(row[i])
		}
		users = append(users, u)
	}
	return users, err
}

// hashKeys5 are the keys of a password_hash_algorithm.
var hashKeys5 = []string{"name", "salt_position", "salt_rounds", "mac_fun", "iterations", "dk_length"}

// scheme5 reads a password_hash_algorithm, which may be nil.
func scheme5(algorithm object) password.Scheme {
	return password.Scheme{
		Name: algorithm.text("name"), SaltPosition: algorithm.text("salt_position"),
		MAC: algorithm.text("mac_fun"), Iterations: int(algorithm.number("iterations")),
	}
}

// password5 parses a stored password. Hash is empty if the password does not fit the algorithm.
func password5(algorithm object, stored, salt string) inventory.Password {
	h := scheme5(algorithm).Parse(stored, salt)
	return inventory.Password{Algo: h.Algo, Salt: h.Salt, Hash: h.Sum, Iterations: h.Iterations}
}

// secret5 parses the password of an admin user or the secret of an API key.
func secret5(stored string) inventory.Password {
	if len(stored) != saltSize+sha256.Size {
		return inventory.Password{}
	}
	return inventory.Password{Algo: "sha256", Salt: []byte(stored[:saltSize]), Hash: []byte(stored[saltSize:])}
}

// roles5 maps the roles of EMQX 5 to roles that allow no more. A record of an early release has no role, and its account
// may do everything.
var roles5 = map[string]string{"": "", "administrator": "", "viewer": "viewer", "publisher": "publisher"}

var unknownRole = missing("their role has no equivalent", "create them again with a suitable role")

// role5 translates a stored role, and reports whether it is known.
func role5(stored any) (role string, known bool) {
	name, isText := stored.(string)
	role, known = roles5[name]
	return role, known && (name != "" || !isText && (stored == nil || stored == term.Atom("undefined")))
}

func (v *reader5) translateAccounts() {
	const admins, keys = "emqx_admin", "emqx_app"
	v.take(admins, inventory.Admins, 5, func(t term.Tuple) {
		name, isLocal := t[1].(string)
		extra, _ := term.At(t, 5).(term.Map)
		switch role, known := role5(t[4]); {
		case !isLocal:
			v.count(inventory.Admins, admins, 1, left("they log in through single sign-on", "set up OpenID Connect for the console"))
		case !known:
			v.count(inventory.Admins, admins, 1, unknownRole)
		case extra.Get("mfa_state") != nil && extra.Get("mfa_state") != term.Atom("disabled"):
			v.count(inventory.Admins, admins, 1, missing("they need a second factor, which a node would not ask for", "create them again, or use single sign-on"))
		default:
			v.addAdmin(admins, inventory.Admin{Name: name, Password: secret5(field(t, 2)), Tags: field(t, 3), Role: role})
		}
	})
	if !v.take(keys, inventory.Applications, 7, func(t term.Tuple) {
		extra, _ := t[5].(term.Map) // in older records it is the description
		role, known := role5(extra.Get("role"))
		hash := secret5(field(t, 3))
		a := raftstore.Application{
			ID: field(t, 2), Name: field(t, 1), Desc: cmp.Or(term.Text(extra.Get("desc")), field(t, 5)),
			Status: t[4] == term.Atom("true"), Expired: term.Int(t[6]),
		}
		if !known || extra.Get("scopes") != nil {
			v.count(inventory.Applications, keys, 1, unknownRole)
		} else {
			v.addKey(keys, inventory.Application{Application: a, Role: role, SecretHash: &hash})
		}
	}) {
		v.readBootstrapKeys()
	}
}

// readBootstrapKeys reads the file of initial API keys, whose lines have the form KEY:SECRET or KEY:SECRET:ROLE.
func (v *reader5) readBootstrapKeys() {
	name := v.config.at("api_key").text("bootstrap_file")
	if name == "" || v.etc == "" || v.start != nil { // a node reads the file itself
		return
	}
	text, err := readText(v.locate5(name), maxFile)
	name = filepath.Base(name)
	if err != nil {
		v.reportUnreadable(name, err)
	}
	for line := range strings.Lines(text) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if parts[0] == "" {
			continue
		}
		parts = append(parts, "", "")
		if role, known := roles5[parts[2]]; known {
			v.addKey(name, inventory.Application{ID: parts[0], Status: true, Role: role, Secret: parts[1]})
		} else {
			v.count(inventory.Applications, name, 1, unknownRole)
		}
	}
}

// translateBans adds the bans of the API, or else those of the tables.
func (v *reader5) translateBans(ctx context.Context) {
	live := false
	if v.api != nil {
		live = v.api.checkCall(inventory.Bans, "banned", v.api.api.pages(ctx, "banned", func(o object) bool {
			b := o.ban()
			if until := o.time("until"); !until.IsZero() {
				b.Until = until.Unix()
			}
			v.addBan5("GET banned", b)
			return true
		}))
	}
	if live {
		v.markComplete(inventory.Bans, "GET banned")
	}
	for _, table := range []string{"emqx_banned", "emqx_banned_rules"} {
		if live {
			delete(v.tables, table)
		}
		v.take(table, inventory.Bans, 6, func(t term.Tuple) {
			b := raftstore.Ban{As: field(t[1], 0), By: field(t, 2), Reason: field(t, 3), Until: term.Int(t[5])}
			switch who := term.At(t[1], 1); b.As {
			case "peerhost_net": // the first address, the last address, and the length of the prefix
				b.Who = fmt.Sprintf("%s/%d", ipAddress(term.At(who, 0)), term.Int(term.At(who, 2)))
			case "clientid_re", "username_re":
				b.Who = field(who, 1)
			default:
				b.Who = cmp.Or(ipAddress(who), term.Text(who))
			}
			v.addBan5(table, b)
		})
	}
	if !live && !v.stored {
		v.count(inventory.Bans, "bans", 0, elsewhere("not in these sources", withAPI))
	}
}

// addBan5 adds a ban, which may be for a range of addresses or for a pattern.
func (v *reader5) addBan5(source string, b raftstore.Ban) {
	as, isPattern := strings.CutSuffix(b.As, "_re")
	name, isName := literalOf(b.Who)
	_, isRange := ipaddr.ParseRange(b.Who)
	switch {
	case !isPattern && (b.As != "peerhost_net" || isRange):
		v.addBan(source, b)
	case b.Ended(v.now):
		v.count(inventory.Bans, source, 1, left("the bans have expired", ""))
	case isPattern && isName:
		b.As, b.Who = as, name
		v.addBan(source, b)
	default:
		v.list(inventory.Bans, b.As+" "+b.Who, open("a node cannot ban by pattern", "ban these clients one by one, or delete their users"))
	}
}
