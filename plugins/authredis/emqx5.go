package authredis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// inFormat returns a client's values as the plugin's format fills them in.
func (a *authRedis) inFormat(values placeholder.Values) placeholder.Values {
	if a.emqx5 {
		return values.AsInEMQX5()
	}
	return values
}

// parseLoginCommand5 accepts the login commands of EMQX 5.
func parseLoginCommand5(text string) (*command, error) {
	c, err := parseCommand(text, placeholder.WithAttributes(placeholder.Lookup))
	if c == nil {
		return nil, err
	}
	fields := c.fields()
	if !slices.Contains(fields, "password_hash") && !slices.Contains(fields, "password") {
		return nil, errors.New("the format emqx5 needs HGET or HMGET with the field password_hash or password")
	}
	for _, field := range fields {
		if !slices.Contains([]string{"password_hash", "password", "salt", "is_superuser"}, field) {
			return nil, fmt.Errorf("the field %.40q would be ignored: use only password_hash, password, salt and is_superuser", field)
		}
	}
	return c, nil
}

// fields returns the fields that HGET or HMGET reads. A placeholder in one appears as a question mark.
func (c *command) fields() (names []string) {
	if c.verb != "HGET" && c.verb != "HMGET" || len(c.args) < 2 {
		return nil
	}
	for _, arg := range c.args[2:] {
		name, _ := arg.Fill(func(string) (string, bool) { return "?", true }, nil)
		names = append(names, name)
	}
	return names
}

// checkRecord compares a password with the values of the fields of auth_cmd.
func (a *authRedis) checkRecord(ctx context.Context, values []any, given []byte) (engine.Decision, error) {
	record := backend.Record{}
	for i, name := range a.login.fields() {
		if i < len(values) && values[i] != nil {
			record[name] = values[i]
		}
	}
	if len(record) == 0 {
		return engine.Decision{Result: engine.Ignore, Why: "Redis has no entry for the client"}, nil
	}
	d, err := record.Check(ctx, a.form, given)
	d.ExactUsername, d.ExactClientID, d.AnyUsername = true, true, !a.login.uses("%u")
	d.Verified = backend.VerifiedBy(a.login.uses)
	return d, err
}

// ruleFields returns the rule that a field of acl_cmd and its value stand for. Such a rule can only allow.
func ruleFields(filter, access string) map[string]any {
	var fields map[string]any
	if json.Unmarshal([]byte(access), &fields) != nil || fields == nil {
		fields = map[string]any{"action": access}
	}
	fields["permission"], fields["topic"] = "allow", filter
	return fields
}
