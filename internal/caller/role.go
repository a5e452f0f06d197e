package caller

// Role determines which operations a caller may use. The zero Role may use none.
type Role string

// The roles of admin users and API keys.
const (
	Viewer    Role = "viewer"    // reads everything except secrets and payloads
	Publisher Role = "publisher" // only publishes
	Operator  Role = "operator"  // both of the above; also reads payloads, kicks, bans, traces and drains
	Admin     Role = "admin"     // everything
)

// Roles lists the roles in the order of the manual.
var Roles = []Role{Viewer, Publisher, Operator, Admin}

// Valid reports whether r is one of [Roles].
func (r Role) Valid() bool { return r == Viewer || r == Publisher || r == Operator || r == Admin }

// Allows reports whether r includes the required role. No role includes an invalid one.
func (r Role) Allows(required Role) bool {
	switch r {
	case Admin:
		return required.Valid()
	case Operator:
		return required.Valid() && required != Admin
	}
	return r.Valid() && r == required
}
