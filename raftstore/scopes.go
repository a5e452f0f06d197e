package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// scopedRole is the Role of a scoped API key.
const scopedRole = "scoped"

// IsScoped reports whether the API key has Roles and Topics instead of Role.
func (a Application) IsScoped() bool { return len(a.Roles) > 0 || len(a.Topics) > 0 }

// putScope creates a scoped API key, or replaces the roles and topics of a key.
type putScope struct {
	createApplication
	Create bool `json:"create"`
}

func (s *Store) putScope(ctx context.Context, c putScope) error {
	c.App.Role = scopedRole
	return s.doTo(ctx, c.App.ID, cmdPutScope, c)
}

func (s *state) putScope(c *putScope) (outcome, changes) {
	s.roles = true
	for _, role := range c.App.Roles {
		s.noteRole(role)
	}
	if c.Create {
		return s.createApplication(&c.createApplication)
	}
	a, found := tree.Get(s.apps, c.App.ID)
	if !found {
		return notFound, 0
	}
	a.Role, a.Roles, a.Topics = c.App.Role, c.App.Roles, c.App.Topics
	s.apps = tree.Put(s.apps, a.ID, a)
	return done, changed(Applications)
}
