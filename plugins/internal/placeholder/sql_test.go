package placeholder

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// wild has a username with the special characters of LIKE.
var wild = OfClient(&engine.ClientInfo{
	Username: `a%_\!`, HasUsername: true, ClientID: "c'", Attributes: engine.NewAttributes(map[string]string{"site": "north"}),
})

func TestSQLBindsValues(t *testing.T) {
	const user, escaped = `a%_\!`, `a\%\_\\!`
	for _, tt := range []struct {
		dialect    Dialect
		text, want string
		args       []any
	}{
		{MySQL, "n = '%u' limit 1; ", "n = ? limit 1", []any{user}},
		{MySQL, `n = "%u"or n='${username}' or n=${username} or n = %u`, "n = ? or n=? or n=? or n = ?", []any{user, user, user, user}},
		{MySQL, `m = '%u@example.com' or m = 'o''n\'%c\\'`, "m = ? or m = ?", []any{user + "@example.com", `o'n'c'\`}},
		{MySQL, "n like'%u' and s = N'%{site}'", "n like ? and s = ?", []any{escaped, "north"}},
		{MySQL, "p like '%${username}/%' and n = '%u'", "p like ? and n = ?", []any{"%" + escaped + "/%", user}},
		{MySQL, "p not like lower(concat('%u', '/%')) escape '!'", "p not like lower(concat(? , '/%')) escape '!'", []any{`a!%!_\!!`}},
		{MySQL, "where '%u' like pattern or '%u' regexp r", "where ? like pattern or ? regexp r", []any{user, user}},
		{MySQL, "p like 'x%' || n = '%u'", "p like 'x%' || n = ?", []any{user}},
		{MySQL, "n sounds like '%u'", "n sounds like ?", []any{user}},
		{MySQL, "n = '%u' /* it's '%c' */ # ${x} '\n-- '%c'", "n = ? /* it's '%c' */ # ${x} ' -- '%c'", []any{user}},
		{MySQL, "n = 1--'%u'", "n = 1--?", []any{user}},
		{MySQL, "r like '${%}user%' and s = '${$}{x}'", "r like '%user%' and s = '${x}'", nil},
		{PostgreSQL, "u='%u' or c='%c'::uuid or s=${client_attrs.site}", "u=$1 or c=$2 ::uuid or s=$3", []any{user, "c'", "north"}},
		{PostgreSQL, `a = 'x\' and b = 'D\%c' and c = E'\'%c'`, `a = 'x\' and b = $1 and c = $2`, []any{`D\c'`, "'c'"}},
		{PostgreSQL, "a = $$it's$$ and b = $q$%c$q$ /* /* */ '%u' */", "a = $$it's$$ and b = $1 /* /* */ '%u' */", []any{"c'"}},
		{PostgreSQL, "p ilike '%u' || '/%' or p ~~ any(array['%u'])", "p ilike $1 || '/%' or p ~~ any(array[$2 ])", []any{escaped, escaped}},
		{PostgreSQL, "where '%c' like any (select p from t where n = '%u')", "where $1 like any (select p from t where n = $2 )", []any{"c'", user}},
		{PostgreSQL, "concat('dev/', '%c') = format('%s', '%u')", "concat('dev/', $1::text ) = format('%s', $2::text )", []any{"c'", user}},
	} {
		q, err := SQL(tt.text, Access, tt.dialect)
		if got, args := strings.Join(strings.Fields(q.Text), " "), q.Args(wild); err != nil || got != tt.want || !slices.Equal(args, tt.args) {
			t.Errorf("%s\ngot  %s %q, %v\nwant %s %q", tt.text, got, args, err, tt.want, tt.args)
		}
	}
}

func TestSQLKeepsItsMeaning(t *testing.T) {
	for dialect, texts := range map[Dialect][]string{
		MySQL: {
			"r like '%admin%'", "r like '%device%' or r like '%x' or r like '%t/%'", "r like concat('%admin', '%')", `j like '%{"a":1}%'`,
			"d = date_format(now(), '%Y-%m-%d') and w = date_format(now(), '%u')", "id % 2 = 0 and id %count = 1", "u = '$all' and p = '100%'", "`a%b` = '?'",
		},
		PostgreSQL: {"r ilike '%admin%'", "r similar to '%admin%'", "j ? 'key'", `select "100%" from t`, "a$1 = 1"},
	} {
		for _, text := range texts {
			if q, err := SQL(text, Access, dialect); err != nil || q.Text != text || len(q.params) > 0 {
				t.Errorf("%s: got %s, %v, want it unchanged", text, q.Text, err)
			}
		}
	}
}

func TestSQLNamesWhatItRejects(t *testing.T) {
	for _, tt := range []struct {
		dialect    Dialect
		text, want string
	}{
		{MySQL, "r like '%user%'", "write ${username} for the placeholder, or ${%}u for the wildcard"},
		{MySQL, "r like '%u/%'", "ambiguous"},
		{MySQL, "r like '%a%'", "ambiguous"},
		{MySQL, "r like '%r'", "ambiguous"},
		{MySQL, "r like '%{site}/%'", "${client_attrs.site}"},
		{MySQL, "n = '%username'", "ambiguous"},
		{MySQL, "id %u", "ambiguous"},
		{MySQL, "n = %u_x", "needs single quotes"},
		{MySQL, "n = '${nonsense}'", "unknown placeholder ${nonsense}"},
		{MySQL, "n = ${nonsense}", "unknown placeholder ${nonsense}"},
		{MySQL, "n = '%s'", "unknown placeholder %s"},
		{MySQL, "n = '%P'", "not available"},
		{MySQL, "n = ${username", "not closed"},
		{MySQL, `n = '%u\'`, "not closed"},
		{MySQL, "n = 1 /* x", "not closed"},
		{MySQL, "n = `%u`", "quoted identifier"},
		{MySQL, "n = _utf8'%u'", "prefix"},
		{MySQL, "n = 1 /*! and n = '%u' */", "comment"},
		{MySQL, "n = ?", "has no value"},
		{MySQL, `"select 1 where n = '%u'"`, "remove the quotes"},
		{MySQL, "n regexp '%u'", "regular expression"},
		{MySQL, "regexp_like(n, concat('^', '%u'))", "regular expression"},
		{MySQL, "n like left('%u', 3)", "wildcard"},
		{MySQL, "n like (select '%u')", "wildcard"},
		{MySQL, "n like case when a then '%u' else '' end", "wildcard"},
		{MySQL, "n like 'a' || '%u'", "wildcard"},
		{MySQL, "n like '%u' escape ''", "ESCAPE"},
		{MySQL, `n like 'a\\${username}'`, "precedes a placeholder"},
		{PostgreSQL, `n = "%u"`, "quoted identifier"},
		{PostgreSQL, `n = "${username}"`, "quoted identifier"},
		{PostgreSQL, `n = E'\x41%u'`, "escape sequences"},
		{PostgreSQL, "n = U&'%u'", "prefix"},
		{PostgreSQL, "n = $1", "has no value"},
		{PostgreSQL, "n = $q$x", "not closed"},
		{PostgreSQL, "n !~* '^${username}'", "regular expression"},
		{PostgreSQL, "n similar to '%u'", "regular expression"},
	} {
		if q, err := SQL(tt.text, Access, tt.dialect); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %q, %v, want an error with %q", tt.text, q.Text, err, tt.want)
		}
	}
}

func TestSQLMissingValues(t *testing.T) {
	for text, want := range map[string]any{
		"where '%C' <> 'lost'":   Undefined,
		"where cn = '%d'":        Undefined,
		"where '%u' <> 'root'":   Undefined,
		"where not (n = '%u')":   Undefined,
		"where n = '%u'":         nil,
		"where site = '%{site}'": nil,
	} {
		q, err := SQL("select 1 from t "+text, Access, PostgreSQL)
		if args := q.Args(OfClient(&engine.ClientInfo{})); err != nil || !slices.Equal(args, []any{want}) {
			t.Errorf("%s: got %v, %v, want %v", text, args, err, want)
		}
	}
}

func TestSQLResultNames(t *testing.T) {
	q, err := SQL("select 1, concat('dev/', '%c') from t where n = '%u' union select 1, '%a/#' from t where n = '%C'", Access, MySQL)
	if got, want := q.ResultNames(), []string{"%c", "%a"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// FuzzSQL checks that an accepted query has a value for each parameter, and no placeholder left outside comments.
func FuzzSQL(f *testing.F) {
	f.Add(`select p from u where n = "%u" and r like '${clientid}/%' escape '!' -- '`, true)
	f.Add(`select $a$%u$a$, E'\'%c', "x" /* /* */ */ from t where n ~~ (%u)`, false)
	f.Fuzz(func(t *testing.T, text string, mysql bool) {
		d := PostgreSQL
		if mysql {
			d = MySQL
		}
		q, err := SQL(text, Access, d)
		if err != nil {
			return
		}
		args := q.Args(wild)
		if strings.Contains(text, "${%}") || strings.Contains(text, "${$}") {
			return // an escape may rightly leave something that looks like a placeholder
		}
		tokens, err := d.tokenize(q.Text)
		if err != nil {
			t.Fatalf("%q became %q: %v", text, q.Text, err)
		}
		params := 0
		for _, token := range tokens {
			if mysql && token.is("?") || !mysql && len(token.raw) > 1 && token.raw[0] == '$' && isDigit(token.raw[1]) {
				params++
			} else if token.kind != blankToken && strings.Contains(token.value, "${") || token.kind == placeholderToken {
				t.Fatalf("%q became %q, which has a placeholder", text, q.Text)
			}
		}
		if params != len(args) {
			t.Fatalf("%q became %q with %d values", text, q.Text, len(args))
		}
	})
}
