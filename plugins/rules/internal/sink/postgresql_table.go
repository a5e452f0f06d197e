package sink

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// pgName matches an identifier that has no comma or quote in it.
const pgName = `\s*(?:\w+|"[^",]+")\s*`

// plainInsert captures the table and the list of columns, if any, of a statement that always inserts a row.
var plainInsert = lazyregexp.New(`(?i)^\s*insert\s+into\b(` + pgName + `(?:\.` + pgName + `)?)` +
	`(?:\((` + pgName + `(?:,` + pgName + `)*)\))?\s*\bvalues\s*\(`)

// pgObstacles returns whether row-level security denies every insert into the table $1, and the required columns that are not
// in the list $2. It returns no row if a rule or a BEFORE INSERT trigger (bits 2 and 4) could complete or redirect a row.
const pgObstacles = `SELECT
	row_security_active(c.oid) AND NOT EXISTS (SELECT FROM pg_policy WHERE polrelid = c.oid AND polpermissive AND polcmd IN ('a', '*')),
	(SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
		WHERE attrelid = c.oid AND attnum > 0 AND attnotnull AND NOT atthasdef AND attidentity = '' AND typdefault IS NULL
		AND $2 <> '' AND attname NOT IN (SELECT (parse_ident(n))[1]::name FROM unnest(string_to_array($2, ',')) n))
FROM pg_class c WHERE c.oid = to_regclass($1) AND relkind = 'r' AND NOT relhasrules
	AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & 6 = 6)`

// checkTable fails only if the catalog proves that the table rejects every row of the statement.
func (db *postgreSQL) checkTable(ctx context.Context) error {
	match := plainInsert().FindStringSubmatch(db.text(1))
	if match == nil {
		return nil
	}
	// An error proves nothing, because a compatible server may have another catalog.
	rows := db.conn.ExecParams(ctx, pgObstacles, texts(match[1:]...), nil, nil, nil).Read().Rows
	switch {
	case len(rows) == 0:
	case string(rows[0][0]) == "t":
		return errors.New("the table has row-level security, but no policy allows INSERT; create a policy for the sink's user")
	case len(rows[0][1]) > 0:
		return fmt.Errorf("sql omits NOT NULL columns that have no default: %s; add them to the statement, or give them a default", rows[0][1])
	}
	return nil
}
