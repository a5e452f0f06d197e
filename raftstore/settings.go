package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// A change of several settings must be atomic, but has no command of its own. It is first stored as one row, the intent. Then its steps
// are written one by one, and the intent is deleted. Stored logs have these steps, and a member of release 0.13.0 writes and completes them.
//
// Invariant: [View.Settings] applies the intent on top of the tables, so the change takes effect with that first write. A step is
// written only while its intent is stored, and the next change completes an intent whose writer has failed.
const intentScope, intentKey = "$settings", "intent"

// Settings are the runtime settings of some scopes. A scope is [Cluster] or the ID of a node.
type Settings map[string]ScopeSettings

// ScopeSettings are the runtime settings of one scope.
type ScopeSettings struct {
	Values map[string]string
	// Plugins has the whole configurations of plugins that earlier releases have stored for a node. The slices must not be modified.
	Plugins map[string][]Pair
}

// Settings returns a copy of the settings of the cluster and of the given nodes.
func (v View) Settings(nodes ...string) Settings {
	st := *v.s
	for _, step := range decodeIntent(v.intent()) {
		step.applyTo(&st)
	}
	all := Settings{Cluster: {Values: scoped(st.config, Cluster)}}
	for _, node := range nodes {
		all[node] = ScopeSettings{scoped(st.config, node), scoped(st.plugins, node)}
	}
	return all
}

// Set stores a value. The last write wins, so a value for the cluster removes the values of the nodes.
func (s Settings) Set(scope, key, value string) {
	s.Delete(scope, key)
	s[scope].Values[key] = value
}

// Delete removes the value of a key from one node, or from all scopes if scope is [Cluster].
func (s Settings) Delete(scope, key string) {
	for name, rows := range s {
		if scope != Cluster && scope != name {
			continue
		}
		delete(rows.Values, key)
		for plugin, pairs := range rows.Plugins {
			rows.Plugins[plugin] = slices.DeleteFunc(slices.Clone(pairs), func(p Pair) bool { return p.Key == key })
		}
	}
}

// settingStep is one command of a change. Exactly one field is set.
type settingStep struct {
	Set        *setConfig        `json:"set,omitempty"`
	Delete     *deleteConfig     `json:"delete,omitempty"`
	Plugin     *pluginConfig     `json:"plugin,omitempty"`
	DropPlugin *dropPluginConfig `json:"drop_plugin,omitempty"`
}

func (p settingStep) applyTo(st *state) {
	switch {
	case p.Set != nil:
		st.setConfig(p.Set)
	case p.Delete != nil:
		st.config = tree.Delete(st.config, pairKey(p.Delete.Scope, p.Delete.Key))
	case p.Plugin != nil:
		st.setPluginConfig(p.Plugin)
	case p.DropPlugin != nil:
		st.dropPluginConfig(p.DropPlugin)
	}
}

func (v View) intent() string {
	text, _ := tree.Get(v.s.config, pairKey(intentScope, intentKey))
	return text
}

// completeIntent applies a change that was in progress during the backup, because its steps name the nodes of the backup.
func (r restoration) completeIntent(recordKind) error {
	for _, step := range decodeIntent(View{s: r.next}.intent()) {
		step.applyTo(r.next)
	}
	r.next.config = without(r.next.config, intentScope)
	return nil
}

func decodeIntent(text string) (steps []settingStep) {
	_ = json.Unmarshal([]byte(text), &steps) // it fails only if there is no intent
	return steps
}

// stepsBetween returns the commands that turn from into to. Their limits are lifted, because an intent must always be completed.
func stepsBetween(from, to Settings) []settingStep {
	var sets, deletions []settingStep
	isReplaced := func(key string) bool { // by a step for the cluster, which also removes the values of the nodes
		was, had := from[Cluster].Values[key]
		is, has := to[Cluster].Values[key]
		return has && (!had || was != is)
	}
	for _, scope := range slices.Sorted(maps.Keys(to)) { // the cluster is first
		old, next := from[scope], to[scope]
		for _, key := range slices.Sorted(maps.Keys(next.Values)) {
			if was, had := old.Values[key]; !had || was != next.Values[key] || isReplaced(key) {
				sets = append(sets, settingStep{Set: &setConfig{scope, key, next.Values[key], math.MaxInt32}})
			}
		}
		for key := range old.Values {
			if _, stays := next.Values[key]; !stays {
				deletions = append(deletions, settingStep{Delete: &deleteConfig{scope, key}})
			}
		}
		for plugin, pairs := range next.Plugins {
			if was, had := old.Plugins[plugin]; !had || !slices.Equal(was, pairs) {
				sets = append(sets, settingStep{Plugin: &pluginConfig{scope, plugin, pairs, nil, math.MaxInt32}})
			}
		}
		for plugin := range old.Plugins {
			if _, stays := next.Plugins[plugin]; !stays {
				deletions = append(deletions, settingStep{DropPlugin: &dropPluginConfig{scope, plugin}})
			}
		}
	}
	return slices.Concat(sets, deletions)
}

// checkSteps returns the error that one of the steps would have as a write of its own.
func (s *Store) checkSteps(steps []settingStep) error {
	st := *s.View().s
	before := tree.Len(st.config)
	var err error
	for _, step := range steps {
		if step.Set != nil {
			err = firstOf(err, checkName("key", step.Set.Key, maxName), checkText("value", step.Set.Value, maxValue))
		}
		step.applyTo(&st)
	}
	if tree.Len(st.config) > max(before, s.limits.Overrides) {
		return s.limits.limitError(setConfig{})
	}
	return err
}

// errOtherIntent means that the stored intent is not the one that a write expects.
var errOtherIntent = fmt.Errorf("another change of settings is in progress: %w", ErrExists)

// ChangeSettings writes the differences between from and to atomically. Both must have the same scopes. Errors: [ErrLimit],
// [ErrInvalid].
func (s *Store) ChangeSettings(ctx context.Context, from, to Settings) error {
	return s.ChangeSettingsIf(ctx, from, to, acceptAny)
}

func acceptAny(View) error { return nil }

// ChangeSettingsIf is [Store.ChangeSettings] with a condition as in [WithCondition].
func (s *Store) ChangeSettingsIf(ctx context.Context, from, to Settings, check func(View) error) error {
	steps := stepsBetween(from, to)
	if len(steps) == 0 {
		return check(s.View())
	}
	if err := s.checkSteps(steps); err != nil {
		return err
	}
	first := steps[0]
	if len(steps) > 1 {
		intent, err := json.Marshal(steps)
		if err != nil {
			return err
		}
		first = settingStep{Set: &setConfig{intentScope, intentKey, string(intent), math.MaxInt32}}
	}
	for {
		err := s.writeStep(ctx, "", first, check)
		if err != nil && !errors.Is(err, errOtherIntent) {
			return err
		}
		if failure := s.CompleteSettings(ctx); failure != nil || err == nil {
			return failure
		}
	}
}

// CompleteSettings writes the steps of a change that has been begun, if there is one.
func (s *Store) CompleteSettings(ctx context.Context) error {
	intent := s.View().intent()
	if intent == "" {
		return nil
	}
	for _, step := range append(decodeIntent(intent), settingStep{Delete: &deleteConfig{intentScope, intentKey}}) {
		if err := s.writeStep(ctx, intent, step, acceptAny); errors.Is(err, errOtherIntent) {
			break // another writer has completed it
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writeStep writes a step if the stored intent is the given one, and check accepts the metadata.
func (s *Store) writeStep(ctx context.Context, intent string, step settingStep, check func(View) error) (err error) {
	ctx = WithCondition(ctx, func(v View) error {
		if v.intent() != intent {
			return errOtherIntent
		}
		return check(v)
	})
	switch {
	case step.Set != nil:
		err = s.do(ctx, cmdSetConfig, *step.Set)
	case step.Delete != nil:
		err = s.do(ctx, cmdDeleteConfig, *step.Delete)
	case step.Plugin != nil:
		err = s.do(ctx, cmdPluginConfig, *step.Plugin)
	case step.DropPlugin != nil:
		err = s.do(ctx, cmdDropPluginConfig, *step.DropPlugin)
	}
	if errors.Is(err, ErrNotFound) { // a deletion has been repeated
		return nil
	}
	return err
}
