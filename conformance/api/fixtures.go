package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// The examples create, replace and delete objects with fixed names. The replay starts on an external server only if none of these
// objects exists, so it deletes nothing but its own. Any of them that exists at the end is something that it could not undo.

// fixture is an object with a fixed name. It exists if the response to a GET of path has a row with that name in field.
type fixture struct {
	kind, name  string
	on          listener
	path, field string
}

// exampleList is the list of access rules that the examples store.
var exampleList = fixture{"access rules of the user", "pump", onDashboard, lacewingPrefix + "acl/user?username=pump", "username"}

// fixtures returns the objects that the examples of the target's document can change.
func (t *Target) fixtures() []fixture {
	switch {
	case t.Document == openapi.V2:
		return []fixture{
			{"admin user", exampleUser, onDashboard, "api/v2/users", "username"},
			{"admin user", absentName, onDashboard, "api/v2/users", "username"},
			t.sessionFixture(absentName),
		}
	case t.Dashboard == "" && (t.App == "" || statesItsNeeds(t.Document)): // all examples are skipped
		return nil
	case !statesItsNeeds(t.Document):
		all := []fixture{{"ban", exampleBan.who, onAPI, "api/v3/banned/?_limit=10000", "who"}, t.sessionFixture(absentName)}
		if t.Dashboard == "" {
			return all
		}
		return append(all,
			fixture{"admin user", exampleUser, onDashboard, "api/v3/users/", "username"},
			fixture{"API key", "123456", onDashboard, "api/v3/apps/", "app_id"})
	}
	own := func(kind, name, path, field string) fixture {
		return fixture{kind, name, onDashboard, lacewingPrefix + path, field}
	}
	all := []fixture{
		own("device user", "pump", "device_users?name=pump", "name"),
		exampleList,
		own("ban", "pump-9", "bans?value=pump-9", "value"),
		own("retained message", "state/pump-7", "retained/messages?filter=state/pump-7", "topic"),
		own("rule", "hot", "rules/hot", "name"),
		own("sink", "alerts", "sinks/alerts", "name"),
		t.sessionFixture(absentName),
	}
	switch t.Document {
	case openapi.V5:
		return append(all, own("sink", "backend", "sinks/backend", "name"), fixture{"connector", "backend", onDashboard, "api/v5/connectors", "name"})
	case openapi.Lacewing: // checkUnused has rejected most other objects
		return append(all,
			own("admin user", "example-user", "admins", "username"), own("API key", "example-key", "api_keys", "id"),
			own("schema", "reading", "schemas/reading", "name"), own("validation", "meters", "validations/meters", "name"),
			own("lock", "deploy", "locks", "name"), own("tenant", "acme", "tenants/acme", "name"),
			own("stream", "plant", "streams/plant", "name"), own("bridge", "hub", "bridges/hub", "name"))
	}
	return all
}

func (t *Target) sessionFixture(clientID string) fixture {
	return fixture{"session", clientID, onAPI, t.path("sessions/%s", url.PathEscape(clientID)), "client_id"}
}

// exists reports whether the server has a fixture.
func (t *Target) exists(ctx context.Context, f fixture) (found bool, err error) {
	answer, err := t.send(ctx, call{on: f.on, method: http.MethodGet, path: f.path})
	if err == nil && answer.Status != http.StatusOK && answer.Status != http.StatusNotFound {
		err = errors.New(answer.line())
	}
	if err != nil {
		return false, fmt.Errorf("look for the %s %q: %w", f.kind, f.name, err)
	}
	rows(answer.Body, func(row map[string]any) { found = found || row[f.field] == f.name })
	return found, nil
}

func (f fixture) conflict() error {
	return fmt.Errorf("the server has the %s %q, which the examples would change or delete; remove it, or test another server", f.kind, f.name)
}

// reserveFixtures returns an error if the server has an object that the examples would change.
func (t *Target) reserveFixtures(ctx context.Context) error {
	all := t.fixtures()
	for _, f := range all {
		if found, err := t.exists(ctx, f); err != nil {
			return err
		} else if found {
			return f.conflict()
		}
	}
	t.reserved = all
	return nil
}

// reserveSession returns an error if connecting with a client ID would take over somebody else's session.
func (t *Target) reserveSession(ctx context.Context, clientID string) error {
	f := t.sessionFixture(clientID)
	if !t.Elsewhere || slices.Contains(t.reserved, f) {
		return nil
	}
	if found, err := t.remains(ctx, f); err != nil {
		return err
	} else if found {
		return f.conflict()
	}
	t.reserved = append(t.reserved, f)
	return nil
}

// remains is like exists, but gives the server time to notice that a client has left.
func (t *Target) remains(ctx context.Context, f fixture) (bool, error) {
	err := poll(func() (bool, error) {
		found, err := t.exists(ctx, f)
		return !found, err
	})
	if errors.Is(err, errNotReached) {
		return true, nil
	}
	return false, err
}

// endConfinement deletes the empty list that stays when an example of API v4 or v5 deletes its allow rules. That list would deny every
// topic to the clients of later examples.
func (t *Target) endConfinement(ctx context.Context) error {
	if t.Document != openapi.V4 && t.Document != openapi.V5 || t.Dashboard == "" {
		return nil
	}
	answer, err := t.send(ctx, call{on: exampleList.on, method: http.MethodGet, path: exampleList.path})
	if err == nil && member(answer.Body, "confined") == true {
		_, err = t.send(ctx, call{on: exampleList.on, method: http.MethodDelete, path: exampleList.path + "&unconfine=true"})
	}
	return err // findLeftovers reports a list that is still there
}

// findLeftovers returns an error for each fixture that the replay has created and could not delete.
func (t *Target) findLeftovers(ctx context.Context) error {
	var errs []error
	for _, f := range t.reserved {
		found, err := t.remains(ctx, f)
		if found {
			err = fmt.Errorf("the %s %q is still on the server; delete it", f.kind, f.name)
		}
		errs = append(errs, err)
		if errors.Is(err, errUnreachable) { // each further request could take its whole timeout
			break
		}
	}
	t.reserved = nil
	return errors.Join(errs...)
}

// private returns the secret that replaces one from the examples on an external server. The examples are public, and their accounts
// would otherwise admit anyone during the run, or after it was killed.
func (t *Target) private(secret string) string { return secret + t.secretSuffix }

// isSecretField reports whether the value at a path in an example is a password or the secret of an API key.
func isSecretField(at []string) bool {
	return len(at) > 0 && slices.Contains([]string{"password", "oldpassword", "old_pwd", "new_pwd", "secret"}, at[len(at)-1])
}
