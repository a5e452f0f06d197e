package api

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
)

// This file has the special parts of the Lacewing API's replay. openapi/lacewing-examples.yaml describes its rules.

const lacewingPrefix = "api/lacewing/v1/"

// checkUnused returns an error if the server has objects that the examples could replace or delete.
func (t *Target) checkUnused(ctx context.Context) error {
	for _, check := range []struct{ path, field string }{
		{"tenants", "items"}, {"streams", "items"}, {"rules", "items"}, {"sinks", "items"}, {"bridges", "items"}, {"device_users", "items"},
		{"bans", "items"}, {"delayed", "items"}, {"acl/users", "items"}, {"acl/all_clients", "rules"}, {"acl", "source"},
	} {
		answer, err := t.send(ctx, call{method: http.MethodGet, path: lacewingPrefix + check.path})
		if err != nil {
			return err
		}
		value := member(answer.Body, check.field)
		rows, _ := value.([]any)
		if answer.Status != http.StatusOK || len(rows) > 0 || value == "cluster" {
			return fmt.Errorf("the examples of the Lacewing API need an empty node or cluster, such as that of \"lacewing ctl dev cluster\", "+
				"because they replace and delete objects; GET /%s returned %.200s", check.path, answer.line())
		}
	}
	return nil
}

// needsAdminUser reports whether an operation of the Lacewing API is closed to API keys.
func needsAdminUser(op *openapi3.Operation) bool {
	return op.Security != nil || slices.Contains(op.Tags, "Login")
}

// excerpt checks that a response has everything that its example shows. It may have further fields and rows.
func (c *comparison) excerpt(at []string, want, got any) (diffs []Diff) {
	if diffs, isCompared := c.onCluster(at, want, got); isCompared {
		return diffs
	}
	if reflect.TypeOf(want) != reflect.TypeOf(got) {
		return []Diff{diff(at, "%s, want %s", show(got), show(want))}
	}
	name := "body"
	if len(at) > 0 {
		name = at[len(at)-1]
	}
	if name == "etag" || slices.Contains(c.varies, name) || (isTimestamp(want) && isTimestamp(got)) {
		return nil
	}
	if fields, ok := want.(map[string]any); ok {
		for _, key := range sortedKeys(fields) {
			diffs = append(diffs, c.excerpt(push(at, key), fields[key], member(got, key))...)
		}
		return diffs
	}
	if rows, _ := want.([]any); len(rows) > 0 {
		for i, row := range rows {
			diffs = append(diffs, c.findRow(push(at, strconv.Itoa(i)), row, got.([]any))...)
		}
		return diffs
	}
	c.literal++
	if !reflect.DeepEqual(want, got) {
		return []Diff{diff(at, "%s, want %s", show(got), show(want))}
	}
	return nil
}

// findRow returns the differences between a row of an example and the most similar row of the response.
func (c *comparison) findRow(at []string, want any, rows []any) []Diff {
	fewest, before := []Diff{diff(at, "missing, want %s", show(want))}, c.literal
	for i, row := range rows {
		c.literal = before
		diffs := c.excerpt(at, want, row)
		if len(diffs) == 0 {
			return nil
		}
		if i == 0 || len(diffs) < len(fewest) {
			fewest = diffs
		}
	}
	return fewest
}

func isTimestamp(v any) bool {
	text, _ := v.(string)
	_, err := time.Parse(time.RFC3339, text)
	return err == nil
}

// learnID notes the ID or the version of the access rules that the server has chosen where an example shows another one.
func (w *scene) learnID(want, got any) {
	if version, ok := member(want, "version").(float64); ok {
		w.ids = append(w.ids, fmt.Sprint("acl/versions/", version), fmt.Sprint("acl/versions/", member(got, "version")))
	}
	shown, _ := member(want, "id").(string)
	chosen, _ := member(got, "id").(string)
	if shown != "" && chosen != "" {
		w.ids = append(w.ids, shown, chosen)
	}
}

// withIDs puts the IDs that the server has chosen into a request.
func (w *scene) withIDs(c call) call {
	replacer := strings.NewReplacer(w.ids...)
	c.path = replacer.Replace(c.path)
	if c.body != nil {
		c.body = []byte(replacer.Replace(string(c.body)))
	}
	return c
}
