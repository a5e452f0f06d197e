package settings

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// joinNotes are the last reports of the established members, by node ID. A new node persists them, so that it still waits for what it
// lacks when those members are down or gone.
type joinNotes map[string]memberNote

type memberNote struct {
	Name  string
	State memberState
}

// EmptyJoinNotes are the notes of a node that has joined other members, and has no report from them yet.
const EmptyJoinNotes = "{}"

func decodeJoinNotes(text []byte) (notes joinNotes) {
	if json.Unmarshal(text, &notes) != nil { // without notes, checkOwnAccess decides
		return nil
	}
	return notes
}

// findMembers chooses the members to inherit from. If all current members are new, they are the former members that any of them has
// heard from, which may be none.
func (in *inheritance) findMembers(ctx context.Context, isFounder bool) error {
	stored := in.host.JoinNotes()
	earlier := decodeJoinNotes(stored)
	current, passedOn := in.askMembers(ctx, isFounder)
	notes := maps.Clone(current)
	switch {
	case len(current) > 0:
		for _, id := range in.silent {
			if note, has := earlier[id]; has {
				notes[id] = note
			}
		}
	case isFounder:
		return ErrNoMember
	case len(in.silent) > 0:
		return fmt.Errorf("%w; start the members that are down, or remove them with lacewing ctl cluster force-leave", ErrNoMember)
	case len(earlier) > 0:
		notes = earlier
	default:
		notes = passedOn
	}
	for _, id := range slices.Sorted(maps.Keys(notes)) {
		m := notes[id].State
		m.id = id
		if _, hasResponded := current[id]; !hasResponded {
			m.Running = in.withoutUnloaded(id, m.Running)
		}
		in.members = append(in.members, m)
		in.names = append(in.names, notes[id].Name)
	}
	slices.Sort(in.names)
	text, err := json.Marshal(notes)
	if err != nil || isFounder || bytes.Equal(text, stored) {
		return err
	}
	return in.host.SaveJoinNotes(text)
}

// askMembers returns the reports of the established members, and the notes of the new ones. It also sets in.silent.
func (in *inheritance) askMembers(ctx context.Context, isFounder bool) (current, passedOn joinNotes) {
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout)
	defer cancel()
	peers := in.cluster.Peers()
	states, errs := admin.OnEach(ctx, peers, askMemberState.With(struct{}{}))
	current, passedOn = joinNotes{}, joinNotes{}
	for _, m := range in.cluster.Store.Members() {
		switch i := slices.IndexFunc(peers, func(n admin.Node) bool { return n.ID() == m.ID }); {
		case m.ID == in.self:
		case i < 0, errs[i] != nil:
			in.silent = append(in.silent, m.ID)
		case isFounder, !states[i].IsJoining:
			current[m.ID] = memberNote{m.Name, states[i]}
		default:
			maps.Copy(passedOn, decodeJoinNotes(states[i].Notes))
		}
	}
	return current, passedOn
}

// withoutUnloaded returns the plugins that an absent member has reported, except for those that commands have unloaded.
func (in *inheritance) withoutUnloaded(id string, reported []string) []string {
	states := in.view.PluginStates(raftstore.Cluster)
	maps.Copy(states, in.view.PluginStates(id))
	return slices.DeleteFunc(slices.Clone(reported), func(plugin string) bool {
		isLoaded, isKnown := states[plugin]
		return isKnown && !isLoaded
	})
}
