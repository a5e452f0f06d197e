package sqlauth

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Probe implements [plugins.Prober].
func (p *Plugin) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := p.prepare(env); err != nil {
		return nil, err
	}
	defer p.db.Close()
	defer p.probe.Close()
	conn, err := p.probe.Conn(ctx)
	if err == nil {
		defer conn.Close()
		err = conn.PingContext(ctx)
	}
	if reason := p.Database.Rejection(err); reason != "" {
		err = backend.LoginRejected(errors.New(reason))
	} else if err == nil { // MariaDB answers a ping although the password has expired
		err = conn.QueryRowContext(ctx, "select 1").Scan(new(any))
	}
	if p.Database.ConnectionLost(err) {
		err = backend.Unreachable(err)
	}
	return backend.Probe(err, depth, func(values placeholder.Values) (checks []plugins.Check) {
		if p.login.Text == "" && p.acl.Text == "" {
			checks = append(checks, backend.IdleCheck(p.login.key))
		}
		for _, q := range []*query{p.login, p.super, p.acl} {
			if q.Text != "" {
				checks = append(checks, backend.NewCheck(q.key, p.tryQuery(ctx, conn, q, values)))
			}
		}
		return checks
	}), nil
}

// tryQuery also runs the query, because PostgreSQL checks privileges only then.
func (p *Plugin) tryQuery(ctx context.Context, conn *sql.Conn, q *query, values placeholder.Values) error {
	if err := p.Database.Verify(ctx, conn, q.Query); err != nil {
		return err
	}
	useEMQX5 := "set " + p.Database.Prefix + ".format = emqx5"
	r, err := p.runOnce(ctx, q, q.Args(values), 1)
	switch {
	case p.Database.BadValue(err):
		return backend.Inconclusive(fmt.Errorf("the query is valid, but cannot run for the made-up client: %w", err))
	case err != nil:
		return err
	case p.emqx5 && q != p.super:
		return p.checkNamedColumns(q, r)
	case q == p.login && slices.Contains(r.columns[1:], "is_superuser") && p.super.Text == "":
		return errors.New("the column is_superuser would be ignored: set super_query, or " + useEMQX5)
	case q == p.login && slices.Index(r.columns, "salt") > 1:
		return errors.New("the column salt would be ignored: make it the second column, or " + useEMQX5)
	case q == p.acl && slices.Contains(r.columns, "permission") && slices.Contains(r.columns, "action"):
		return errors.New("the columns permission and action are those of EMQX 5: " + useEMQX5)
	case q == p.login && (len(r.columns) == 0 || slices.Contains([]string{"id", "name", "username"}, strings.ToLower(r.columns[0]))):
		return errors.New("the first column of the query must be the password")
	case q == p.login && len(r.rows) > 0 && r.rows[0][0] != nil:
		return errMadeUp
	case q == p.super && len(r.columns) != 1:
		return errors.New("the query must return one column")
	case q == p.acl && len(r.columns) != 6:
		return errors.New("the query must return the columns allow, ipaddr, username, clientid, access and topic")
	}
	return nil
}

var errMadeUp = errors.New("the query returns a password for a made-up client; check its WHERE clause and its comments")

// checkNamedColumns checks the result of auth_query or acl_query in the format of EMQX 5.
func (p *Plugin) checkNamedColumns(q *query, r result) error {
	has := func(name string) bool { return slices.Contains(r.columns, name) }
	for _, column := range r.columns {
		name := strings.ToLower(column)
		if !has(name) && slices.Contains([]string{"salt", "is_superuser", "qos", "retain"}, name) {
			return fmt.Errorf("the column %s would be ignored: name it %s", column, name)
		}
	}
	switch {
	case q == p.acl && !(has("permission") && has("action") && has("topic")):
		return errors.New("the query must return columns named permission, action and topic")
	case q == p.acl:
	case !has("password_hash") && !has("password"):
		return errors.New("the query must return a column named password_hash or password")
	case len(r.rows) > 0 && (r.record(0)["password_hash"] != nil || r.record(0)["password"] != nil):
		return errMadeUp
	}
	return nil
}
