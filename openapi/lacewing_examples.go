package openapi

import (
	"bytes"
	_ "embed"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

//go:embed lacewing-examples.yaml
var lacewingExamplesYAML []byte

// operationExample is an entry of lacewing-examples.yaml, which describes the fields.
type operationExample struct {
	Parameters, Request, Response yaml.Node
	Status                        int
	Given, Before, After, Varies  []string
	Skip                          string
}

// operationExamples has the examples by operation ID, which has a suffix such as ".create" for a further example.
type operationExamples map[string]operationExample

// exampleEntry is an element of x-lacewing-examples.
type exampleEntry struct {
	ID, Method, Path             string
	Query                        map[string]string `yaml:",omitempty,flow"`
	Status                       int
	Request, Response, Skip      string   `yaml:",omitempty"`
	MediaType                    string   `yaml:"mediaType,omitempty"`
	Given, Before, After, Varies []string `yaml:",omitempty,flow"`
}

// addLacewingExamples puts each operation's examples where readers, mock servers and [Examples] look for them.
func addLacewingExamples(doc *yaml.Node) error {
	var examples operationExamples
	decoder := yaml.NewDecoder(bytes.NewReader(lacewingExamplesYAML))
	decoder.KnownFields(true)
	if err := decoder.Decode(&examples); err != nil {
		return fmt.Errorf("lacewing-examples.yaml: %w", err)
	}
	prefix := field(field(doc, "servers").Content[0], "url").Value
	set(field(doc, "components"), "examples", &yaml.Node{Kind: yaml.MappingNode})
	ids := slices.Sorted(maps.Keys(examples))
	for route, item := range fields(field(doc, "paths")) {
		for method, op := range fields(item) {
			operation := field(op, "operationId").Value
			var entries []exampleEntry
			for _, id := range ids {
				if name, _, _ := strings.Cut(id, "."); name != operation {
					continue
				}
				example := examples[id]
				entry := exampleEntry{
					ID: exampleID(id), Method: strings.ToUpper(method.Value), Path: prefix[1:] + route.Value, Query: map[string]string{},
					Status: example.Status, Varies: example.Varies, Skip: example.Skip,
				}
				entry.addSetup(examples, id)
				entry.addParameters(doc, op, example)
				entry.addBodies(doc, op, example)
				entries = append(entries, entry)
			}
			if len(entries) == 0 { // a style rule reports it
				continue
			}
			var list yaml.Node
			if err := list.Encode(entries); err != nil {
				return fmt.Errorf("example of %s: %w", operation, err)
			}
			set(op, "x-lacewing-examples", &list)
		}
	}
	return nil
}

func exampleID(operation string) string { return string(Lacewing) + "." + operation }

// addSetup adds what an operation's example needs, after what its predecessors need.
func (e *exampleEntry) addSetup(examples operationExamples, id string) {
	add := func(list *[]string, name string) {
		if !slices.Contains(*list, name) {
			*list = append(*list, name)
		}
	}
	for _, before := range examples[id].Before {
		e.addSetup(examples, before)
		add(&e.Before, exampleID(before))
	}
	for _, state := range examples[id].Given {
		add(&e.Given, state)
	}
	for _, after := range examples[id].After {
		add(&e.After, exampleID(after))
	}
}

// addParameters completes the path and the query, and gives each required parameter its example.
func (e *exampleEntry) addParameters(doc, op *yaml.Node, example operationExample) {
	for name, value := range fields(&example.Parameters) {
		if placeholder := "{" + name.Value + "}"; strings.Contains(e.Path, placeholder) {
			e.Path = strings.Replace(e.Path, placeholder, url.PathEscape(value.Value), 1)
		} else {
			e.Query[name.Value] = value.Value
		}
		for _, parameter := range field(op, "parameters").Content {
			declared := parameter
			if ref := field(parameter, "$ref"); ref != nil {
				declared = field(doc, "components", "parameters", path.Base(ref.Value))
			}
			if field(declared, "name").Value == name.Value && field(declared, "required") != nil {
				parameter.Content = slices.Clone(declared.Content) // other operations have other examples
				set(parameter, "example", value)
			}
		}
	}
}

// addBodies adds the request and the response. The default status is the operation's first.
func (e *exampleEntry) addBodies(doc, op *yaml.Node, example operationExample) {
	add := func(name string, value, content *yaml.Node) {
		set(field(doc, "components", "examples"), name, mapping("value", value))
		ref := &yaml.Node{Kind: yaml.ScalarNode, Value: "#/components/examples/" + name}
		for _, media := range fields(content) {
			if field(media, "examples") == nil {
				set(media, "examples", &yaml.Node{Kind: yaml.MappingNode})
			}
			set(field(media, "examples"), e.ID, mapping("$ref", ref))
		}
	}
	if !example.Request.IsZero() {
		e.Request = e.ID + ".request"
		add(e.Request, &example.Request, field(op, "requestBody", "content"))
	}
	if e.Status == 0 {
		e.Status, _ = strconv.Atoi(field(op, "responses").Content[0].Value) // the tests reject an example without a status
	}
	content := field(op, "responses", strconv.Itoa(e.Status), "content")
	if !example.Response.IsZero() {
		e.Response = e.ID
		add(e.Response, &example.Response, content)
	}
	for mediaType := range fields(content) {
		e.MediaType = mediaType.Value
	}
}
