package accounts

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has the rules for API keys with several roles, or with topics.

// rolesWithTopics are the roles that a key with topics can have. The others read or change things that have no topic.
var rolesWithTopics = []caller.Role{caller.Publisher, caller.Backend, caller.Provisioner}

// scopeOf returns the widest role of a stored key, and its scope if it has one.
func scopeOf(a raftstore.Application) (widest caller.Role, scope *caller.Scope) {
	if len(a.Roles) == 0 {
		return roleOf(a.Role), nil
	}
	roles := conv.Map(a.Roles, func(r string) caller.Role { return caller.Role(r) })
	return roles[len(roles)-1], &caller.Scope{Roles: roles, Topics: a.Topics}
}

// chooseRoles returns the roles that a request asks for with one field or both, or nil if it has neither. A caller that sends back the
// key old gives both, and has edited at most one. Error: BadParam.
func chooseRoles(role caller.Role, roles []caller.Role, old App) ([]caller.Role, error) {
	switch {
	case role == "":
		return roles, nil
	case len(roles) == 0, role != old.Role && slices.Equal(roles, old.AllRoles()):
		return []caller.Role{role}, nil
	case role == old.Role, slices.Contains(roles, role):
		return roles, nil
	}
	return nil, admin.Fail(admin.BadParam, "role and roles contradict each other; give only one of them")
}

// onlyProvisions reports whether topics would limit none of the roles.
func onlyProvisions(roles []caller.Role) bool {
	return len(roles) > 0 && !slices.ContainsFunc(roles, func(r caller.Role) bool { return r != caller.Provisioner })
}

// setScope checks roles and topics, and puts them into a key. A single role without topics is stored in Role alone.
// Error: BadParam.
func setScope(a *raftstore.Application, roles []caller.Role, topics []string) (err error) {
	if len(topics) > 0 && onlyProvisions(roles) {
		return admin.Fail(admin.BadParam, "topics do not limit the role provisioner, which can create an MQTT login for any topic; leave them out, or add the role backend or publisher")
	}
	for _, r := range roles {
		switch {
		case !r.Valid():
			return errInvalidRole(r)
		case r == caller.Backend && len(topics) == 0:
			return admin.Fail(admin.BadParam, "the role backend requires topics, such as devices/#")
		case len(topics) > 0 && !slices.Contains(rolesWithTopics, r):
			return admin.Fail(admin.BadParam, fmt.Sprintf("a key with topics cannot have the role %s, which is not limited to topics; use publisher or backend", r))
		}
	}
	if err := checkTopics(topics); err != nil {
		return err
	}
	a.Roles, a.Topics = nil, nil
	for _, r := range caller.Roles {
		if slices.Contains(roles, r) {
			a.Roles = append(a.Roles, string(r))
		}
	}
	if len(topics) > 0 {
		a.Topics = topics
	} else if len(a.Roles) == 1 {
		a.Roles = nil
		a.Role, err = storedRole(roles[0])
	}
	return err
}

func checkTopics(filters []string) error {
	for _, f := range filters {
		switch {
		case !topic.ValidFilter(f) || !packet.ValidText(f):
			return admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic filter", f))
		case strings.HasPrefix(f, topic.DelayedPrefix):
			return admin.Fail(admin.BadParam, fmt.Sprintf("a key does not need the filter %.100q: a delayed message is allowed if its final topic is", f))
		}
	}
	return nil
}

func warnOfProvisioner(ctx context.Context, a App) {
	if len(a.Topics) > 0 && slices.Contains(a.Roles, caller.Provisioner) {
		admin.Warn(ctx, "the topics do not limit the role provisioner, which can create an MQTT login for any topic")
	}
}
