package access

import (
	"maps"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A PasswordFile has the users of a node that runs mosquitto's files. They are read-only, and hide the stored users with their names.
type PasswordFile struct {
	Path  string
	Users map[string]raftstore.Credential // by name
}

func (f PasswordFile) has(name string) bool {
	_, exists := f.Users[name]
	return exists
}

// refuse returns a Conflict if the file has the name.
func (f PasswordFile) refuse(name string) error {
	if !f.has(name) {
		return nil
	}
	return admin.Refuse(admin.ReadOnly, "user %.100q is defined in %s, so it is read-only; edit that file and send SIGHUP, "+
		`or leave mosquitto's files with "lacewing config translate"`, name, f.Path)
}

// directory has the users of one kind that logins are checked against.
type directory struct {
	kind string
	view raftstore.View
	file PasswordFile
}

func (s *Service) directoryOf(kind CredentialKind) directory {
	d := directory{kind: string(kind), view: s.cluster.Store.View()}
	if kind == ByUsername {
		d.file = s.enforcer.PasswordFile()
	}
	return d
}

func (d directory) isStored(name string) bool {
	_, exists := d.view.Credential(d.kind, name)
	return exists
}

func (d directory) find(name string) (raftstore.Credential, bool) {
	if c, exists := d.file.Users[name]; exists {
		return c, true
	}
	return d.view.Credential(d.kind, name)
}

func (d directory) count() int {
	_, n := d.view.Credentials(d.kind, 0, 0)
	for name := range d.file.Users {
		if !d.isStored(name) {
			n++
		}
	}
	return n
}

// each calls visit for the users whose name sorts after the given one, in order, until visit returns false.
func (d directory) each(after string, visit func(raftstore.Credential) bool) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(d.file.Users)), func(name string) bool { return name <= after })
	goesOn := true
	visitFile := func(isDue func(name string) bool) {
		for ; goesOn && len(names) > 0 && isDue(names[0]); names = names[1:] {
			goesOn = visit(d.file.Users[names[0]])
		}
	}
	d.view.EachCredential(d.kind, after, func(c raftstore.Credential) bool {
		visitFile(func(name string) bool { return name <= c.ID })
		goesOn = goesOn && (d.file.has(c.ID) || visit(c))
		return goesOn
	})
	visitFile(func(string) bool { return true })
}

func (d directory) describe(c raftstore.Credential) api.DeviceUser {
	u := api.DeviceUser{Name: c.ID, Algorithm: c.Algorithm(), Superuser: c.Superuser}
	if d.file.has(c.ID) {
		u.File, u.HidesStoredUser = d.file.Path, d.isStored(c.ID)
	}
	return u
}
