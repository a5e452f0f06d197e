package settings

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// pluginConfig returns the configuration of a plugin named db after loading the given settings.
func pluginConfig(t *testing.T, o config.Overrides, set ...string) *config.Config {
	t.Helper()
	table, err := config.NewTable([]config.Key{
		{Name: "db.pool", Type: config.Integer, Default: "8", Min: 1, Plugin: "db", Doc: "A number."},
		{Name: "db.password", Type: config.SecretT, Default: "factory", Sole: true, Plugin: "db", Doc: "A secret."},
		{Name: "db.acl_query", Type: config.String, Default: "select", Sole: true, Plugin: "db", Doc: "A query."},
		{Name: "db.header.$name", Type: config.String, Plugin: "db", Doc: "A header."},
		{Name: "other.pool", Type: config.Integer, Inherit: "db.pool", Plugin: "other", Doc: "A number."},
		{Name: "other.n", Type: config.Integer, Default: "1", Plugin: "other", Doc: "A number."},
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: set})
	if err == nil {
		cfg, err = cfg.With(o)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestDescribeSettings(t *testing.T) {
	rows := map[string]api.DescribedSetting{}
	for _, row := range describeSettings(pluginConfig(t, config.Overrides{Cluster: map[string]string{"db.pool": "5", "db.password": "new"}}, "db.pool=3", "db.password=old")) {
		rows[row.Key] = row
	}
	if pool := rows["db.pool"]; pool.Value != "5" || pool.Default != "8" || pool.Origin != "cluster" || conv.Deref(pool.Overridden) != "3" {
		t.Errorf("got %+v, want the runtime value 5 over the flag's 3", pool)
	}
	if heir := rows["other.pool"]; heir.Value != "5" || heir.Origin != "default" || heir.Overridden != nil {
		t.Errorf("got %+v, want an inherited value that overrides nothing", heir)
	}
	if secret := rows["db.password"]; secret.Value != config.Stars || secret.Default != "" || conv.Deref(secret.Overridden) != config.Stars {
		t.Errorf("a secret is not masked: %+v", secret)
	}
	if template := rows["db.header.$name"]; template.Pattern != template.Key || template.Plugin != "emqx_db" {
		t.Errorf("got the template %+v", template)
	}
}
