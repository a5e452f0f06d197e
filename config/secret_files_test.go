package config

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func loadWithSecrets(t *testing.T, o LoadOptions) (*Config, error) {
	t.Helper()
	table, err := NewTable(Core())
	testkit.Must(t, err)
	c, err := Load(table, o)
	if err != nil {
		return nil, err
	}
	c, faults := c.ReadSecretFiles()
	return c, errors.Join(faults...)
}

func TestRelativePathOfASecret(t *testing.T) {
	const key = "node.cookie"
	dir := t.TempDir()
	t.Chdir(t.TempDir())
	file := testkit.WriteFile(t, filepath.Join(dir, "lacewing.conf"), []byte(key+" = file://secret"))
	testkit.WriteFile(t, filepath.Join(dir, "secret"), []byte("beside"))
	if _, err := loadWithSecrets(t, LoadOptions{File: file, Set: []string{key + "=file://secret"}}); err == nil {
		t.Error("the path of a flag starts at the configuration file")
	}
	for _, want := range []string{"beside", "working"} {
		c, err := loadWithSecrets(t, LoadOptions{File: file})
		testkit.Must(t, err)
		if got := c.Secret(key).Reveal(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		testkit.WriteFile(t, "secret", []byte("working"))
	}
}

func TestSecretsFromFiles(t *testing.T) {
	const key, variable = "dashboard.default_user.password", "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD"
	path := filepath.Join(t.TempDir(), "secret")
	sources := map[string]LoadOptions{
		"file":                {File: testkit.WriteFile(t, path+".conf", []byte(key+" = file://"+path))},
		"flag":                {Set: []string{key + "=file://" + path}},
		"variable":            {Environ: []string{variable + "=file://" + path}},
		"_FILE":               {Environ: []string{variable + "_FILE=" + path}},
		"_FILE and empty":     {Environ: []string{variable + "_FILE=" + path, variable + "="}},
		"variable of EMQX 5":  {Environ: []string{`EMQX_DASHBOARD__DEFAULT_PASSWORD="file://` + path + `"`}},
		"_FILE of EMQX 5":     {Environ: []string{"EMQX_DASHBOARD__DEFAULT_PASSWORD_FILE=" + path}},
		"_FILE of an old EMQ": {Environ: []string{"EMQ_ADMIN_PASSWORD_FILE=" + path}},
	}
	for name, o := range sources {
		if _, err := loadWithSecrets(t, o); err == nil || !strings.Contains(err.Error(), path+": no such file") {
			t.Errorf("%s without the file: got %v", name, err)
		}
	}
	for content, wantErr := range map[string]string{
		"a secret": "", "a secret\n": "", "\ufeffa secret\r\n\r\n": "",
		"": "it is empty", " \n": "it is empty", "a secret\nmore": "several lines",
	} {
		testkit.WriteFile(t, path, []byte(content))
		for name, o := range sources {
			c, err := loadWithSecrets(t, o)
			if wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr) || strings.Contains(err.Error(), "a secret")) {
				t.Errorf("%s with %q: got %v, want an error with %q and without the secret", name, content, err, wantErr)
			}
			if wantErr == "" && (err != nil || c.Secret(key) != "a secret") {
				t.Errorf("%s with %q: the secret is wrong, or: %v", name, content, err)
			}
		}
	}
}

func TestOnlyOwnSecretsComeFromFiles(t *testing.T) {
	const key = "management.bootstrap_app.secret"
	path := testkit.WriteFile(t, filepath.Join(t.TempDir(), "secret"), []byte("file:///another"))
	c, err := loadWithSecrets(t, LoadOptions{Environ: []string{"LACEWING_MANAGEMENT__BOOTSTRAP_FILE=" + path, "LACEWING_NODE__COOKIE_FILE=" + path}})
	testkit.Must(t, err)
	if got := c.String("management.bootstrap_file"); got != path {
		t.Errorf("a key that ends in _file is %q, want %q", got, path)
	}
	if again, faults := c.ReadSecretFiles(); len(faults) > 0 || again.Secret("node.cookie") != "file:///another" {
		t.Errorf("the content of a file was taken for another path: %v", faults)
	}
	c, err = c.With(Overrides{Cluster: map[string]string{key: "file://" + path}})
	if got := c.Secret(key).Reveal(); err != nil || got != "file://"+path {
		t.Errorf("a runtime change is %q (%v), want its literal text", got, err)
	}
	for _, vars := range [][]string{
		{"LACEWING_NODE__COOKIE_FILE=" + path, "LACEWING_NODE__COOKIE=both"},
		{"LACEWING_NODE__NAME_FILE=" + path},
	} {
		if _, err := loadWithSecrets(t, LoadOptions{Environ: vars}); err == nil || !strings.Contains(err.Error(), "_FILE") {
			t.Errorf("%v: got %v, want an error that names the variable", vars, err)
		}
	}
}

func TestEmptyFileVariableIsUnset(t *testing.T) {
	for variables, want := range map[string]Secret{
		"LACEWING_NODE__COOKIE_FILE=":                              "",
		`LACEWING_NODE__COOKIE_FILE="" LACEWING_NODE__COOKIE=mine`: "mine",
		"EMQX_NODE__COOKIE=mine EMQX_NODE__COOKIE_FILE=":           "mine",
	} {
		if c, err := loadWithSecrets(t, LoadOptions{Environ: strings.Fields(variables)}); err != nil || c.Secret("node.cookie") != want {
			t.Errorf("%s: the cookie is not %q, or: %v", variables, want.Reveal(), err)
		}
	}
}
