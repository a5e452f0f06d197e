//go:build integration

package sink

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
)

func TestProbeFailsOnlyIfTheTableRejectsEveryRow(t *testing.T) {
	db := servertest.PostgreSQL(t)
	db.Exec("CREATE USER device", "GRANT CREATE ON SCHEMA public TO device", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO device",
		"CREATE DOMAIN seven AS int DEFAULT 7", "CREATE TABLE other (v int NOT NULL)",
		"CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.site = new.v; RETURN new; END'")
	url := "postgres://device@" + db.Addr + "/mqtt"
	h := start(t, Settings{"type": "postgresql", "url": "postgres:///iot?host=" + t.TempDir(), "sql": "SELECT ${n}"})
	const (
		insert   = "INSERT INTO t (v) VALUES (${n})"
		secured  = "ALTER TABLE t ENABLE ROW LEVEL SECURITY;"
		required = "ALTER TABLE t ADD site int NOT NULL"
	)
	for name, c := range map[string]struct{ setup, sql, want string }{
		"no policy":          {secured, "INSERT INTO t VALUES (${n})", "no policy"},
		"policy for reading": {secured + "CREATE POLICY p ON t FOR SELECT USING (true)", insert, "no policy"},
		"policy":             {secured + "CREATE POLICY p ON t USING (v = 1)", insert, ""},
		"no unique index":    {"CREATE INDEX ON t (v)", insert + " ON CONFLICT (v) DO NOTHING", "42P10"},
		"unique index":       {"CREATE UNIQUE INDEX ON t (v)", insert + " ON CONFLICT (v) DO NOTHING", ""},
		"owner":              {secured + "ALTER TABLE t OWNER TO device", insert, ""},
		"omitted":            {required, insert, "default: site;"},
		"omitted and quoted": {required, `insert into Public."t"( "v" )values(${n})`, "default: site;"},
		"listed":             {required, `INSERT INTO t (V, "site") VALUES (${n}, ${n})`, ""},
		"no list":            {required, "INSERT INTO t VALUES (${n}, ${n})", ""},
		"default":            {required + " DEFAULT 1", insert, ""},
		"identity":           {required + " GENERATED ALWAYS AS IDENTITY", insert, ""},
		"generated":          {required + " GENERATED ALWAYS AS (v) STORED", insert, ""},
		"dropped":            {required + "; ALTER TABLE t DROP site", insert, ""},
		"domain":             {"ALTER TABLE t ADD site seven NOT NULL", insert, ""},
		"trigger":            {required + "; CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fill()", insert, ""},
		"rule":               {required + "; CREATE RULE r AS ON INSERT TO t DO INSTEAD INSERT INTO other VALUES (new.v)", insert, ""},
	} {
		db.Exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (v int NOT NULL)", c.setup)
		_, err := h.set.Probe(t.Context(), "probed", Settings{"type": "postgresql", "url": url, "sql": c.sql})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
