package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/plugins/authclientid"
	"github.com/lacewing-mqtt/lacewing/plugins/authusername"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func foreign(p api.ImportPassword) raftstore.Foreign {
	return raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations}
}

func (b *batch) user(ctx context.Context, u api.ImportUser) {
	p := u.Password
	c, err := raftstore.ForeignCredential(u.Plugin, u.Name, foreign(p))
	if u.Plugin != authusername.Kind && u.Plugin != authclientid.Kind {
		err = fmt.Errorf("plugin %q does not store users", u.Plugin)
	}
	if err != nil {
		b.count("users", u.Name, 1, err)
		return
	}
	c.Superuser = u.Superuser
	it := item{id: identify(b.userScope+u.Plugin, u.Name), source: userMark(u.Superuser, b.secret, p.Salt, p.Hash)}
	old, exists := b.store.View().Credential(u.Plugin, u.Name)
	if exists {
		it.here = userMark(old.Superuser, old.Salt)
		it.same = old.Superuser == c.Superuser && (old.Hash == c.Hash || p.Algo == "plain" && !old.Costly() && old.Check(string(p.Hash)))
	}
	it.put = func() (fingerprint, error) {
		switch here := userMark(c.Superuser, c.Salt); {
		case !exists:
			return here, b.store.PutCredential(ctx, c, raftstore.IfAbsent)
		case old.Superuser != c.Superuser:
			return here, b.store.PutDeviceUser(ctx, c, raftstore.IfPresent, old.Hash)
		default:
			return here, b.store.ReplaceCredential(ctx, c, old.Hash)
		}
	}
	b.count("users", u.Name, 1, b.reconcile(it))
}

// userMark is the fingerprint of a device user. Without the flag, it equals the one in the receipts of earlier releases.
func userMark(superuser bool, parts ...[]byte) fingerprint {
	if superuser {
		parts = append(parts, []byte("superuser"))
	}
	return fingerprintOf(parts...)
}

// userRules is the name of the access rules of users in tallies and receipts.
const userRules = "user_rules"

func listMark(l *raftstore.AccessList) fingerprint {
	rules := make([]string, len(l.Rules))
	for i, r := range l.Rules {
		if rules[i] = fmt.Sprintf("{%q %q %q}", r.Permission, r.Action, r.Topic); r.NoRetain {
			rules[i] += " no-retain"
		}
	}
	return fingerprintOf(fmt.Append(nil, rules))
}

func (b *batch) accessList(ctx context.Context, in api.ImportAccessList) {
	l, name := &raftstore.AccessList{Username: in.Username}, cmp.Or(in.Username, "(all clients)")
	for _, r := range in.Rules {
		l.Rules = append(l.Rules, raftstore.AccessRule{Permission: r.Permission, Action: r.Action, Topic: r.Topic})
	}
	if _, err := accesslist.Compile(l.Rules); err != nil {
		b.count(userRules, name, 1, err)
		return
	}
	it, edit := item{id: identify(userRules, l.Username), source: listMark(l)}, raftstore.CreateLists
	if old := b.store.View().AccessList(l.Username); old != nil {
		it.here, edit = listMark(old), raftstore.ReplaceLists
		it.same = it.here == it.source
	}
	it.put = func() (fingerprint, error) { return it.source, b.store.EditAccessLists(ctx, edit, l) }
	b.count(userRules, name, 1, b.reconcile(it))
}

// countRemovedLists is like countRemovedUsers for the access rules of users.
func (b *batch) countRemovedLists(atSource []string) {
	slices.Sort(atSource)
	b.store.View().EachAccessList(0, func(l *raftstore.AccessList) bool {
		if _, has := slices.BinarySearch(atSource, l.Username); !has && b.receipts[identify(userRules, l.Username)].here == listMark(l) {
			b.count("removed_"+userRules, l.Username, 1, errKept)
		}
		return true
	})
}

// countRemovedUsers counts the users that an earlier import created, that have not changed here since, and that the
// source no longer has. They are not deleted, because they may come from another source.
func (b *batch) countRemovedUsers(plugin string, atSource []string) {
	has := make(map[string]bool, len(atSource))
	for _, name := range atSource {
		has[name] = true
	}
	all, _ := b.store.View().Credentials(plugin, 0, -1)
	for _, c := range all {
		if !has[c.ID] && b.receipts[identify(plugin, c.ID)].here == userMark(c.Superuser, c.Salt) {
			b.count("removed_users", c.ID, 1, errKept)
		}
	}
}

// roleMark is the fingerprint of an admin user. It has only the role, because a login changes the hash.
func roleMark(role string) fingerprint {
	if role == "" {
		return present
	}
	return fingerprintOf([]byte(role))
}

// storedRole returns a role as the store has it, where the empty role is admin.
func storedRole(role string) string {
	if role == "admin" {
		return ""
	}
	return role
}

// admin imports an admin user. Of later changes at the source, only a change of the role is imported.
func (b *batch) admin(ctx context.Context, a api.ImportAdmin) {
	h, err := foreign(a.Password).Hash()
	if err != nil {
		b.count("admins", a.Name, 1, err)
		return
	}
	role := storedRole(a.Role)
	it := item{id: identify("admin", a.Name), source: roleMark(role)}
	old, exists := b.store.View().User(a.Name)
	isFirst := exists && accounts.IsFirstUser(old)
	if exists && !isFirst {
		it.here, it.same = roleMark(old.Role), old.Hash == h && old.Role == role
	}
	it.put = func() (_ fingerprint, err error) {
		if !exists {
			return it.source, b.store.ImportUserWithRole(ctx, raftstore.User{Name: a.Name, Hash: h, Tags: a.Tags, Role: role})
		}
		if role != old.Role { // first, so that the imported password never has the wider role
			err = b.store.SetUserRole(ctx, a.Name, role, nil)
		}
		if err == nil && isFirst {
			err = b.store.ReplaceUserHash(ctx, old, h)
		}
		return it.source, err
	}
	b.count("admins", a.Name, 1, b.reconcile(it))
}

func (b *batch) application(ctx context.Context, in api.ImportApplication) {
	a := raftstore.Application{ID: in.Id, Name: in.Name, Desc: in.Desc, Status: in.Status, Expired: in.Expired, Role: storedRole(in.Role)}
	var err error
	if in.Hash != nil {
		a.Hash, err = foreign(*in.Hash).Hash()
	}
	if (in.Secret == "") == (in.Hash == nil) {
		err = errors.New("the API key needs either a secret or a hash")
	}
	if err != nil {
		b.count("applications", in.Id, 1, err)
		return
	}
	value := func(a raftstore.Application, secret string) fingerprint {
		return fingerprintOf(b.secret, fmt.Appendf(nil, "%q %q %q %t %d%s%s", secret, a.Name, a.Desc, a.Status, a.Expired, a.Role, string(a.Hash)))
	}
	it := item{id: identify("application", a.ID), source: value(a, in.Secret)}
	view, secret := b.store.View(), ""
	old, exists := view.Application(a.ID)
	if exists {
		secret, _ = view.Secret(old) // an unreadable secret counts as different
		it.here = value(old, secret)
		it.same = it.here == it.source
	}
	it.put = func() (fingerprint, error) {
		switch {
		case exists:
			if err := b.store.SetApplicationRole(ctx, a.ID, a.Role, &a); err != nil || secret == in.Secret && old.Hash == a.Hash {
				return it.source, err
			}
			return fingerprint{}, errors.New("the API key's secret has changed at the source: delete the key here and run again with --again")
		case a.Hash != "":
			return it.source, b.store.ImportApplication(ctx, a, a.Hash)
		}
		_, err := b.store.CreateApplication(ctx, a, in.Secret)
		return it.source, err
	}
	b.count("applications", a.ID, 1, b.reconcile(it))
}

func (b *batch) ban(ctx context.Context, in api.ImportBan) {
	ban := raftstore.Ban{As: in.As, Who: in.Who, Reason: in.Reason, By: in.By, Desc: in.Desc, Until: in.Until, Stored: b.now().UnixNano()}
	if ban.Ended(b.now()) {
		b.count("bans", ban.Who, 1, errKept)
		return
	}
	// The expiry time is part of a ban's identity, so a new ban is imported even if an earlier one expired or was
	// lifted.
	it := item{id: identify(fmt.Sprint("ban ", ban.As, ban.Until), ban.Who), source: present}
	if old, exists := b.store.View().Ban(ban.As, ban.Who); exists && !old.Ended(b.now()) {
		it.here, it.same = fingerprintOf(fmt.Append(nil, old.Until)), old.Until == ban.Until
	}
	it.put = func() (fingerprint, error) {
		return fingerprintOf(fmt.Append(nil, ban.Until)), b.store.PutBan(ctx, ban)
	}
	b.count("bans", ban.Who, 1, b.reconcile(it))
}
