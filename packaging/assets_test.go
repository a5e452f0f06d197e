//go:build integration

package packaging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

func read(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestAssets(t *testing.T) {
	dir, version := t.TempDir(), strings.TrimSpace(string(read(t, "../VERSION")))
	run(t, "./assets.sh", dir)
	prefix := filepath.Join(dir, "lacewing_"+version)
	for _, d := range openapi.Public {
		// This loader refuses references to other files.
		if _, err := openapi3.NewLoader().LoadFromData(read(t, prefix+"_openapi_"+string(d)+".yaml")); err != nil {
			t.Errorf("%s: %v", d, err)
		}
	}
	run(t, "tar", "-tzf", prefix+"_grafana.tar.gz", "grafana/lacewing.json", "grafana/emq.json", "grafana/emq-rules.yaml", "grafana/alerts.yaml")
	t.Run("chart", func(t *testing.T) {
		chart := filepath.Join(dir, "lacewing-"+version+".tgz")
		run(t, testkit.Program(t, "helm"), "lint", "--strict", "--kube-version", kubeVersion, chart)
		if got := run(t, testkit.Program(t, "helm"), "show", "chart", chart); !strings.Contains(got, "\nversion: "+version+"\n") {
			t.Errorf("got\n%swant version %s", got, version)
		}
	})
}
