package backend

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// Record is a client's row or hash in the format of EMQX 5, by the names of its fields. A value is a string, or nil for NULL.
type Record map[string]any

// Check decides about a password by the fields password_hash or password, salt and is_superuser.
func (r Record) Check(ctx context.Context, form password.Form, given []byte) (engine.Decision, error) {
	field, found := r["password_hash"]
	if !found {
		field = r["password"]
	}
	stored, found := field.(string)
	if !found {
		return Refused("the client's record has no password_hash or password"), nil
	}
	salt := ""
	if form.Salted() {
		salt, _ = r["salt"].(string)
	}
	right, err := form.Check(ctx, stored, &salt, given)
	return Decide(right, true, grant.IsSuperuser5(r["is_superuser"]), err), err
}
