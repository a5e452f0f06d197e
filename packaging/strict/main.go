// Command strict decodes a Kubernetes manifest or a Compose file with the official Go types, rejects unknown fields,
// and prints the result as JSON: a list of objects for a manifest, and one object for a Compose project. It is a
// separate module so that its dependencies stay out of the broker.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/compose-spec/compose-go/v2/cli"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	reader "k8s.io/apimachinery/pkg/util/yaml"
	gateway "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: strict kubernetes|compose FILE")
		os.Exit(2)
	}
	var out any
	var err error
	switch os.Args[1] {
	case "kubernetes":
		out, err = manifest(os.Args[2])
	case "compose":
		out, err = project(os.Args[2])
	default:
		err = errors.New("the first argument must be kubernetes or compose")
	}
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(out)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "strict: %s: %v\n", os.Args[2], err)
		os.Exit(1)
	}
}

// kinds are the object types that a manifest may contain.
var kinds = map[string]func() any{
	"v1 Service":                    func() any { return new(core.Service) },
	"v1 ConfigMap":                  func() any { return new(core.ConfigMap) },
	"v1 Secret":                     func() any { return new(core.Secret) },
	"apps/v1 StatefulSet":           func() any { return new(apps.StatefulSet) },
	"policy/v1 PodDisruptionBudget": func() any { return new(policy.PodDisruptionBudget) },

	"gateway.networking.k8s.io/v1 TCPRoute": func() any { return new(gateway.TCPRoute) },
	"gateway.networking.k8s.io/v1 TLSRoute": func() any { return new(gateway.TLSRoute) },
}

func manifest(path string) (objects []any, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := reader.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for {
		doc, err := r.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if err != nil {
			return nil, err
		}
		var of struct{ APIVersion, Kind string }
		if err := yaml.Unmarshal(doc, &of); err != nil {
			return nil, err
		}
		made := kinds[of.APIVersion+" "+of.Kind]
		if made == nil {
			return nil, fmt.Errorf("object %d: unknown type %q %q", len(objects)+1, of.APIVersion, of.Kind)
		}
		object := made()
		if err := yaml.UnmarshalStrict(doc, object); err != nil {
			return nil, fmt.Errorf("object %d, %s: %w", len(objects)+1, of.Kind, err)
		}
		objects = append(objects, object)
	}
}

// project loads a Compose file, substituting the environment variables of this process. COMPOSE_PROFILES selects its profiles.
func project(path string) (any, error) {
	o, err := cli.NewProjectOptions([]string{path}, cli.WithOsEnv, cli.WithDefaultProfiles())
	if err != nil {
		return nil, err
	}
	return o.LoadProject(context.Background())
}
