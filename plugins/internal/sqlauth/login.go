package sqlauth

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Screen implements [engine.Screener].
func (p *Plugin) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return p.server.Screen(r, p.anonymous)
}

// Authenticate implements [engine.Authenticator]. Both questions go out together: neither needs the answer of the other.
func (p *Plugin) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	of := placeholder.OfLogin(r)
	super := make(chan bool, 1)
	if p.super.Text == "" {
		super <- false
	} else {
		args := p.super.Args(of)
		go func() { super <- p.isSuperuser(ctx, args) }()
	}
	right, found, err := p.check(ctx, of, r.Password)
	superuser := <-super // also where it does not matter: to leave a question alone ends its connection
	if err != nil && ctx.Err() == nil {
		p.seldom.Error("a login could not be checked", err, "clientid", r.ClientID)
	}
	return backend.Decide(right, found, superuser, err)
}

func (p *Plugin) check(ctx context.Context, of placeholder.Values, given []byte) (right, found bool, err error) {
	rows, err := p.ask(ctx, p.login.Text, p.login.Args(of), 2)
	if err != nil || len(rows) == 0 {
		return false, false, err
	}
	if len(rows) > 1 {
		return false, true, errors.New("auth_query gives more than one row")
	}
	row := rows[0]
	stored, ok := text(row[0])
	if !ok {
		return false, true, nil // NULL is nobody's password
	}
	var salt *string
	if len(row) > 1 {
		s, ok := text(row[1])
		if !ok {
			return false, true, nil
		}
		salt = &s
	}
	right, err = p.form.Check(ctx, stored, salt, given)
	return right, true, err
}

// isSuperuser asks super_query. A client is none where the answer does not come.
func (p *Plugin) isSuperuser(ctx context.Context, args []any) bool {
	rows, err := p.ask(ctx, p.super.Text, args, 2)
	if err == nil && len(rows) > 0 && len(rows[0]) > 1 {
		err = errors.New("it gives more than one column")
	}
	if err != nil {
		if ctx.Err() == nil {
			p.seldom.Error("super_query failed, so nobody is a superuser", err)
		}
		return false
	}
	return len(rows) > 0 && p.Database.IsSuperuser(rows[0][0])
}

// tries is how often a question is asked: idle connections that somebody has cut are found out by asking.
const tries = 3

// retry does something with the database again while it is not the database that refuses it.
func (p *Plugin) retry(ctx context.Context, do func() error) (err error) {
	for range tries {
		if err = do(); err == nil || ctx.Err() != nil || p.Database.Answered(err) {
			return err
		}
	}
	return err
}

// ask gives at most limit rows, each as the driver has its values.
func (p *Plugin) ask(ctx context.Context, query string, args []any, limit int) (all [][]any, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	err = p.retry(ctx, func() (err error) {
		all, err = p.askOnce(ctx, query, args, limit)
		return err
	})
	p.server.Heard(err)
	return all, err
}

func (p *Plugin) askOnce(ctx context.Context, query string, args []any, limit int) (all [][]any, err error) {
	rows, err := p.db.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, fmt.Errorf("asking the database: %w", err)
	}
	defer rows.Close() // errors of reading are in rows.Err
	columns, err := rows.Columns()
	if err != nil || len(columns) == 0 {
		return nil, fmt.Errorf("the query gives no columns: %w", err)
	}
	for len(all) < limit && rows.Next() {
		row, at := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			at[i] = &row[i]
		}
		if err := rows.Scan(at...); err != nil {
			return nil, fmt.Errorf("reading the answer of the database: %w", err)
		}
		all = append(all, row)
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("reading the answer of the database: %w", err)
	}
	return all, nil
}

// text gives a value as text; ok is false for NULL.
func text(v any) (s string, ok bool) {
	switch v := v.(type) {
	case nil:
		return "", false
	case string:
		return v, true
	case []byte:
		return string(v), true
	}
	return fmt.Sprint(v), true
}
