package emq

import (
	"cmp"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// tables lists the tables of EMQ's database that are migrated.
var tables = map[string]struct {
	kind inventory.Kind
	size int // number of elements in a record, including the record name
	take func(r *reader, table string, record term.Tuple)
}{
	"mqtt_auth_username":   {inventory.Users, 3, loginRecord("username", md5Password)},
	"mqtt_auth_clientid":   {inventory.Users, 3, loginRecord("clientid", clearPassword)},
	"emqx_auth_username":   {inventory.Users, 3, loginRecord("username", hexPassword)},
	"emqx_auth_clientid":   {inventory.Users, 3, loginRecord("clientid", hexPassword)},
	"emqx_user":            {inventory.Users, 4, (*reader).userRecord},
	"emqx_acl":             {inventory.Rules, 5, (*reader).aclRecord},
	"emqx_acl2":            {inventory.Rules, 3, (*reader).acl2Record},
	"mqtt_admin":           {inventory.Admins, 4, (*reader).adminRecord},
	"mqtt_app":             {inventory.Applications, 7, (*reader).appRecord},
	"emqx_banned":          {inventory.Bans, 6, (*reader).banRecord},
	"mqtt_retained":        {inventory.Retained, 4, (*reader).retainedRecord},
	"emqx_retainer":        {inventory.Retained, 4, (*reader).retainedRecord},
	"emqx_delayed_publish": {inventory.Delayed, 3, (*reader).delayedRecord},
	"emqx_mod_delayed":     {inventory.Delayed, 3, (*reader).delayedRecord},
}

func field(t any, i int) string { return term.Text(term.At(t, i)) }

func clearPassword(s string) inventory.Password {
	return inventory.Password{Algo: "plain", Hash: []byte(s)}
}

// loginRecord returns a parser for records with the fields name and password.
func loginRecord(as string, password func(string) inventory.Password) func(*reader, string, term.Tuple) {
	return func(r *reader, table string, t term.Tuple) {
		r.addUser(table, as, field(t, 1), password(field(t, 2)), whole)
	}
}

// userRecord parses the fields {as, name}, password and created. In 4.1 they are login, password and superuser.
func (r *reader) userRecord(table string, t term.Tuple) {
	p := hexPassword(field(t, 2))
	login, old := t[1].(string)
	if !old {
		r.addUser(table, field(t[1], 0), field(t[1], 1), p, whole)
		return
	}
	if r.hints["auth.mnesia.password_hash"] == "plain" {
		p = clearPassword(field(t, 2))
	}
	r.addUser41(table, login, p, field(t, 3) == "true")
}

// aclRecord parses the fields {who, topic}, action, access and created. In 4.1 they are login, topic, action and allow.
func (r *reader) aclRecord(table string, t term.Tuple) {
	if login, old := t[1].(string); old {
		r.addRule41(table, login, field(t, 2), field(t, 3), field(t, 4))
	} else if t[1] != term.Atom("emqx_acl2_migration_started") { // a marker record, not a rule
		r.addRuleFor(term.At(t[1], 0), dbRule{source: table, topic: field(t[1], 1), action: field(t, 2), access: field(t, 3), created: term.Int(t[4])})
	}
}

// acl2Record parses the fields who and [{access, action, topic, created}].
func (r *reader) acl2Record(table string, t term.Tuple) {
	rules, ok := t[2].(term.List)
	if !ok {
		r.addRuleFor(t[1], dbRule{source: table})
	}
	for _, u := range rules {
		r.addRuleFor(t[1], dbRule{source: table, access: field(u, 0), action: field(u, 1), topic: field(u, 2), created: term.Int(term.At(u, 3))})
	}
}

// addRuleFor adds a rule for who, which is the atom all or a tuple {as, name}.
func (r *reader) addRuleFor(who any, g dbRule) {
	g.as, g.who = cmp.Or(field(who, 0), term.Text(who)), field(who, 1)
	r.dbRules = append(r.dbRules, g)
}

// adminRecord parses the fields name, password and tags.
func (r *reader) adminRecord(table string, t term.Tuple) {
	r.addAdmin(table, inventory.Admin{Name: field(t, 1), Password: md5Password(field(t, 2)), Tags: field(t, 3)})
}

// appRecord parses the fields id, secret, name, description, status and expiry.
func (r *reader) appRecord(table string, t term.Tuple) {
	r.addApplication(table, raftstore.Application{
		ID: field(t, 1), Name: field(t, 3), Desc: field(t, 4), Status: t[5] == term.Atom("true"), Expired: term.Int(t[6]),
	}, field(t, 2))
}

// banRecord parses the fields {as, who}, reason, by, description and expiry. In 4.x they are {as, who}, by, reason,
// start and expiry.
func (r *reader) banRecord(table string, t term.Tuple) {
	b := raftstore.Ban{As: field(t[1], 0), Who: field(t[1], 1), Reason: field(t, 2), By: field(t, 3), Desc: field(t, 4), Until: term.Int(t[5])}
	if _, of4 := t[4].(int64); of4 {
		b.Reason, b.By = b.By, b.Reason
	}
	b.Who = cmp.Or(ipAddress(term.At(t[1], 1)), b.Who)
	r.addBan(table, b)
}

// ipAddress formats a tuple of numbers as an IP address. It returns "" for any other term.
func ipAddress(t any) string {
	switch numbers, _ := t.(term.Tuple); len(numbers) {
	case 4:
		return fmt.Sprintf("%d.%d.%d.%d", numbers...)
	case 8:
		return fmt.Sprintf("%x:%x:%x:%x:%x:%x:%x:%x", numbers...)
	}
	return ""
}
