package caller

import "slices"

// Role determines which operations a caller may use. The zero Role may use none.
type Role string

// The roles of admin users and API keys.
const (
	Viewer      Role = "viewer"      // reads everything except secrets and payloads
	Publisher   Role = "publisher"   // only publishes
	Backend     Role = "backend"     // an API key that publishes, sends requests and reads messages, but only within its topics
	Provisioner Role = "provisioner" // only manages device users other than superusers, their access rules, bans and kicks
	Operator    Role = "operator"    // a viewer and a publisher that also reads payloads, kicks, bans, traces and drains
	Admin       Role = "admin"       // everything
)

// Roles lists the roles from the narrowest to the widest.
var Roles = []Role{Viewer, Publisher, Backend, Provisioner, Operator, Admin}

// Valid reports whether r is one of [Roles].
func (r Role) Valid() bool { return slices.Contains(Roles, r) }

// Allows reports whether r includes the required role. No role includes an invalid one, and only Admin includes a new one.
func (r Role) Allows(required Role) bool {
	switch r {
	case Admin:
		return required.Valid()
	case Operator:
		return required == Viewer || required == Publisher || required == Operator
	}
	return r.Valid() && r == required
}
