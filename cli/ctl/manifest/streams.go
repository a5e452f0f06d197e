package manifest

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	recorded "github.com/lacewing-mqtt/lacewing/impl/admin/streams"
)

func streams() *collection {
	return &collection{
		section: "streams", kind: "stream", spec: "StreamSpec", exclusive: true, check: checkStream, arrange: arrangeStreams,
		list: func(c *api.APIClient, ctx context.Context, _ ...api.RequestEditorFn) (*http.Response, error) {
			return c.ListStreams(ctx, nil)
		},
		// As with a configuration file, leaving a stream out does not delete its messages.
		remove: func(c *api.APIClient, ctx context.Context, name string, conditions ...api.RequestEditorFn) (*http.Response, error) {
			return c.DeleteStream(ctx, name, &api.DeleteStreamParams{KeepMessages: new(true)}, conditions...)
		},
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutStreamWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

func checkStream(_ context.Context, p *planner, d *draft) {
	def := recorded.Definition{Name: d.name, MaxAge: recorded.DefaultMaxAge, MaxSize: recorded.DefaultMaxSize}
	err := json.NewDecoder(d.body()).Decode(&def)
	if err == nil {
		err = recorded.Check(def)
	}
	if err != nil {
		d.incomplete = true
		p.fail(d.source.line, "%v", err)
	}
}

// streamFilters has the filters of streams by name.
type streamFilters map[string][]string

func filtersOf(stream object) (all []string) {
	items, _ := stream["filters"].([]any)
	for _, item := range items {
		all = append(all, showField(item))
	}
	return all
}

// overlap returns a stream other than the named one, and its filter that overlaps filter. Both are "" if there is none.
func (s streamFilters) overlap(name, filter string) (stream, its string) {
	for _, other := range slices.Sorted(maps.Keys(s)) {
		if i := slices.IndexFunc(s[other], func(f string) bool { return other != name && topic.Collide(f, filter) }); i >= 0 {
			return other, s[other][i]
		}
	}
	return "", ""
}

// split divides the filters of a stream into those that overlap no other stream, and the rest.
func (s streamFilters) split(name string, filters []string) (free, taken []string) {
	for _, f := range filters {
		if other, _ := s.overlap(name, f); other == "" {
			free = append(free, f)
		} else {
			taken = append(taken, f)
		}
	}
	return free, taken
}

// arrangeStreams checks the streams that exist after the changes against each other. The node rejects overlapping filters
// at every step, so a stream gives up its filters before another one takes them.
func arrangeStreams(p *planner, c *collection, drafts []*draft) {
	before, after := streamFilters{}, streamFilters{}
	for _, all := range []map[string]object{c.stored, c.readOnly} {
		for name, o := range all {
			if p.remain[c.section][name] { // the others are deleted first
				before[name], after[name] = filtersOf(o), filtersOf(o)
			}
		}
	}
	drafts = slices.DeleteFunc(slices.Clone(drafts), func(d *draft) bool { return d.incomplete || !d.changed })
	for _, d := range drafts {
		delete(after, d.name)
	}
	for _, d := range drafts {
		after[d.name] = filtersOf(d.fields)
		if _, taken := after.split(d.name, after[d.name]); len(taken) > 0 {
			other, its := after.overlap(d.name, taken[0])
			where := ""
			if p.root.fields[c.section].fields[other] == nil {
				where = ", which the cluster has and the file does not list"
			}
			p.fail(d.source.line, "the filters of two streams overlap: %q of stream %s and %q of stream %s%s", taken[0], d.name, its, other, where)
		}
		if len(after) == engine.MaxStreams+1 {
			p.fail(d.source.line, "stream %s exceeds the limit of %d streams", d.name, engine.MaxStreams)
		}
	}
	for _, d := range drafts {
		kept, released := after.split(d.name, before[d.name])
		if len(released) == 0 {
			continue
		}
		if free, blocked := before.split(d.name, after[d.name]); len(blocked) == 0 {
			d.phase = phaseMakeRoom
		} else {
			interim := slices.Compact(slices.Sorted(slices.Values(append(free, kept...))))
			p.changes = append(p.changes, releaseFilters(p, c, d, interim[:min(len(interim), engine.MaxStreamFilters)], released))
		}
		p.warn("stream %s gives up %s before another stream takes over, so messages that arrive between those changes are not recorded", d.name, strings.Join(released, ", "))
	}
}

// releaseFilters returns the change that leaves a stream with the filters interim until its own update.
func releaseFilters(p *planner, c *collection, d *draft, interim, released []string) Change {
	change := Change{Action: Update, Kind: "filters of stream", Name: d.name, line: d.source.line, phase: phaseMakeRoom}
	change.Details = diffLines("filters", strings.Join(released, "\n"), "")
	change.run = func(ctx context.Context) error {
		step := *d
		if len(interim) == 0 { // a stream needs a filter, but its messages outlast its definition
			d.condition = ifAbsent
			return apiclient.Do(c.remove(p.Lacewing, ctx, d.name, step.condition))
		}
		step.fields = maps.Clone(d.fields)
		step.fields["filters"] = interim
		a, err := apiclient.Fetch[api.Stream](c.put(ctx, p.cluster, &step))
		d.condition = ifMatch(a.Value.Etag)
		return err
	}
	return change
}
