// Package manifest writes the runtime configuration of a cluster to a YAML file, compares such a file with a cluster,
// and applies it. It is a client of the management APIs, so the node authorizes and audits every change as usual.
//
// Each top-level field of the file is a [section], which reads its part of the cluster, exports it, and plans the calls
// that make the cluster match the file. Planning changes nothing and finds all errors that it can, so a [Plan] exists
// only for a valid file. The fields of named objects, such as rules, come from the OpenAPI document and are not listed here.
//
// To add a kind of named object, write a function that returns a [collection], and add it to [sections].
package manifest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/node"
)

// formatVersion is the value of the file's field "version".
const formatVersion = 1

// A section is one top-level field of the file. It keeps what it has read from the cluster.
type section interface {
	name() string
	// schema describes the section in terms of the schemas of the OpenAPI document.
	schema(schemas openapi3.Schemas) *openapi3.Schema
	read(ctx context.Context, c *cluster) error
	export(e *exporter) *yaml.Node // nil omits the section
	// plan adds the changes that make the cluster match want, which conforms to the schema. It is nil if the file
	// does not have the section, which is then left as it is.
	plan(ctx context.Context, p *planner, want *value)
}

// sections returns the sections in the order of the file. A section comes after those that it refers to.
func sections() []section {
	return []section{
		new(pluginStates), new(runtimeSettings), movedListeners(), declarations(), new(accessRules), new(commonRules), tenants(), streams(),
		payloadSchemas(), validations(), sinks(), bridges(), rules(),
	}
}

// cluster is the connection to a node, with the facts that several sections need.
type cluster struct {
	*apiclient.Node
	defaults *config.Config // validates and masks values

	nodes    []string        // names of the nodes that responded
	loaded   map[string]bool // whether all nodes run a plugin, by bare name
	running  map[string]int  // number of nodes that run each plugin
	warnings []string

	described map[string][]api.DescribedSetting // by node; see describe
}

// describe returns all settings of a node.
func (c *cluster) describe(ctx context.Context, node string) ([]api.DescribedSetting, error) {
	if c.described[node] == nil {
		a, err := apiclient.Fetch[api.DescribedSettings](c.Lacewing.DescribeSettings(ctx, node))
		if err != nil {
			return nil, fmt.Errorf("cannot read the settings of node %s: %w", node, err)
		}
		c.described[node] = a.Value.Items
	}
	return c.described[node], nil
}

func newCluster(n *apiclient.Node) (*cluster, error) {
	defaults, err := config.Load(node.Table(), config.LoadOptions{})
	return &cluster{Node: n, defaults: defaults, described: map[string][]api.DescribedSetting{}}, err
}

func (c *cluster) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(c.warnings, text) {
		c.warnings = append(c.warnings, text)
	}
}

// list returns the items of a list operation.
func list[T any](ctx context.Context, call func(context.Context, ...api.RequestEditorFn) (*http.Response, error)) ([]T, error) {
	a, err := apiclient.Fetch[struct{ Items []T }](call(ctx))
	return a.Value.Items, err
}

// warnOfUserData names what a file cannot hold.
func (c *cluster) warnOfUserData(ctx context.Context) error {
	a, err := apiclient.Fetch[api.UserAccessPage](c.Lacewing.ListUserAccess(ctx, &api.ListUserAccessParams{Limit: new(1)}))
	if err != nil {
		return fmt.Errorf("cannot read the access rules of users: %w", err)
	}
	if a.Value.Total > 0 {
		c.warn("groups and the access rules of single users are not exported (users that have rules: %d); to save them, run: lacewing ctl acl user export", a.Value.Total)
	}
	c.warn("users, API keys, bans and messages are not exported; to save them, run: lacewing ctl backup")
	return nil
}

// Export returns the runtime configuration of the cluster as a file, and warnings about what the file lacks.
func Export(ctx context.Context, n *apiclient.Node) (file []byte, warnings []string, err error) {
	c, err := newCluster(n)
	if err != nil {
		return nil, nil, err
	}
	schemas, err := apiSchemas()
	if err != nil {
		return nil, nil, err
	}
	e, root := &exporter{cluster: c, schemas: schemas, variables: map[string]bool{}}, mapping()
	add(root, "version", plainNode(formatVersion))
	for _, s := range sections() {
		if err := s.read(ctx, c); err != nil {
			return nil, nil, fmt.Errorf("cannot read %s: %w", s.name(), err)
		}
		for _, node := range c.nodes { // the export compares the settings with those of each node
			if _, err := c.describe(ctx, node); err != nil {
				return nil, nil, err
			}
		}
		if section := s.export(e); section != nil {
			add(root, s.name(), section)
		}
	}
	if err := c.warnOfUserData(ctx); err != nil {
		return nil, nil, err
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(root); err != nil {
		return nil, nil, err
	}
	err = encoder.Close()
	return out.Bytes(), c.warnings, err
}
