package raftstore

import "github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"

// This file defines what each command does to the tables, independently of raft. Applying the same commands gives the
// same tables on every node.

// recentRequests is how many outcomes are remembered for retried requests.
const recentRequests = 4096

// changes is a set of tables.
type changes uint32

func changed(t Table) changes { return 1 << t }

// apply returns the state after a command. It panics on a command that this release cannot decode, because skipping it
// would make this node diverge from the others.
func apply(s *state, entry []byte) (*state, outcome, changes) {
	d, err := decode(entry)
	if err != nil {
		panic("raftstore: " + err.Error())
	}
	n := *s
	if r, seen := tree.Get(s.recent, d.id); seen {
		return &n, r.Outcome, 0
	}
	if d.since > 0 && s.clock > d.since+recentRequests {
		// The request is older than the remembered outcomes, so it may already have been applied.
		return &n, forgotten, 0
	}
	var out outcome
	var ch changes
	switch b := d.body.(type) {
	case *createUser:
		out, ch = n.createUser(b)
	case *userTags:
		out, ch = n.changeUser(b.Name, func(u *User) { u.Tags = b.Tags })
	case *userPassword:
		out, ch = n.setUserPassword(b)
	case *byName:
		if d.kind == cmdDeleteUser {
			out, ch = n.deleteUser(b.Name)
		} else {
			out, ch = dropFrom(&n.apps, b.Name, Applications)
		}
	case *createApplication:
		out, ch = n.createApplication(b)
	case *updateApplication:
		out, ch = n.updateApplication(b)
	case *createRestricted:
		out, ch = n.createRestricted(b)
	case *setRole:
		out, ch = n.setRole(b)
	case *putScope:
		out, ch = n.putScope(b)
	case *appendAudit:
		out, ch = n.audit.append(b)
	case *expireAudit:
		out, ch = n.audit.expire(b)
	case *putBan:
		out, ch = n.putBan(b)
	case *deleteBan:
		out, ch = n.deleteBan(pairKey(b.As, b.Who))
	case *sweepBans:
		out, ch = n.sweepBans(b.Now)
	case *setConfig:
		out, ch = n.setConfig(b)
	case *deleteConfig:
		out, ch = dropFrom(&n.config, pairKey(b.Scope, b.Key), Config)
	case *pluginState:
		out, ch = n.setPluginState(b)
	case *pluginConfig:
		out, ch = n.setPluginConfig(b)
	case *putCredential:
		out, ch = n.putCredential(b)
	case *deleteCredential:
		if old, _ := n.credential(b.Kind, b.ID); old.Superuser && b.NoSuperusers {
			out = isSuperuser
		} else {
			out, ch = n.deleteCredential(b.Kind, b.ID)
		}
	case *deleteDeviceUsers:
		out, ch = n.deleteDeviceUsers(b)
	case *noteConfigured:
		n.noteConfigured(*b)
	case *putCredentials:
		out, ch = n.putCredentials(b)
	case *putAccessRules:
		out, ch = n.putAccessRules(b)
	case *editLists:
		out, ch = n.lists.edit(b)
	case *changeGroups:
		out, ch = n.changeGroups(b)
	case *changeStream:
		out, ch = n.streams.apply(b)
	case *changeTenant:
		out, ch = n.changeTenant(b)
	case *dropPluginConfig:
		out, ch = n.dropPluginConfig(b)
	case *putMember:
		out, ch = n.putMember(b)
	case *dropMember:
		out, ch = n.dropMember(b.ID)
	case *changeRules:
		out, ch = n.rules.apply(b)
	case *clusterKey:
		n.key, ch = *b, changed(sealKeys)
	case *putLiveness:
		out, ch = n.putLiveness(b)
	case *putHome:
		out, ch = n.putHome(b)
	}
	if ch&(changed(Homes)|changed(Members)) != 0 {
		ch |= n.settleHomes(s)
	}
	n.remember(d.id, out)
	return &n, out, ch
}

func (s *state) remember(id string, out outcome) {
	s.recent = tree.Put(s.recent, id, request{Age: s.clock, Outcome: out})
	s.recentAge = tree.Put(s.recentAge, ageKey(s.clock), id)
	s.clock++
	if tree.Len(s.recentAge) <= recentRequests {
		return
	}
	var age, oldest string
	tree.Walk(s.recentAge, 0, func(a, id string) bool { age, oldest = a, id; return false })
	s.recentAge, s.recent = tree.Delete(s.recentAge, age), tree.Delete(s.recent, oldest)
}

func dropFrom[V any](t *tree.Map[V], key string, table Table) (outcome, changes) {
	was := tree.Len(*t)
	*t = tree.Delete(*t, key)
	if tree.Len(*t) == was {
		return notFound, 0
	}
	return done, changed(table)
}

// full reports whether adding key would exceed the table's limit.
func full[V any](t tree.Map[V], key string, most int) bool {
	_, there := tree.Get(t, key)
	return !there && tree.Len(t) >= most
}

func (s *state) createUser(c *createUser) (outcome, changes) {
	if _, there := tree.Get(s.users, c.User.Name); there {
		return exists, 0
	}
	if tree.Len(s.users) >= c.Max {
		return tooMany, 0
	}
	s.users = tree.Put(s.users, c.User.Name, c.User)
	return done, changed(Users)
}

func (s *state) changeUser(name string, change func(*User)) (outcome, changes) {
	u, ok := tree.Get(s.users, name)
	if !ok {
		return notFound, 0
	}
	change(&u)
	s.users = tree.Put(s.users, name, u)
	return done, changed(Users)
}

func (s *state) setUserPassword(c *userPassword) (outcome, changes) {
	if u, _ := tree.Get(s.users, c.Name); c.Was != "" && u.Hash != c.Was {
		return notFound, 0
	}
	return s.changeUser(c.Name, func(u *User) { u.Hash = c.Hash })
}

func (s *state) createApplication(c *createApplication) (outcome, changes) {
	if _, there := tree.Get(s.apps, c.App.ID); there {
		return exists, 0
	}
	if tree.Len(s.apps) >= c.Max {
		return tooMany, 0
	}
	s.apps = tree.Put(s.apps, c.App.ID, c.App)
	return done, changed(Applications)
}

func (s *state) updateApplication(c *updateApplication) (outcome, changes) {
	a, ok := tree.Get(s.apps, c.App.ID)
	if !ok {
		return notFound, 0
	}
	a.Name, a.Desc, a.Status, a.Expired = c.App.Name, c.App.Desc, c.App.Status, c.App.Expired
	s.apps = tree.Put(s.apps, a.ID, a)
	return done, changed(Applications)
}

func (s *state) putBan(c *putBan) (outcome, changes) {
	key := pairKey(c.Ban.As, c.Ban.Who)
	if full(s.bans, key, c.Max) {
		return tooMany, 0
	}
	s.deleteBan(key)
	s.bans = tree.Put(s.bans, key, c.Ban)
	s.countBanLength(c.Ban, 1)
	if c.Ban.As != BanIPAddress {
		s.banSpellings = tree.Put(s.banSpellings, c.Ban.spellingKey(), key)
	}
	if c.Ban.Until != 0 {
		s.banEnds = tree.Put(s.banEnds, endKey(c.Ban.Until, key), struct{}{})
	}
	return done, changed(Bans)
}

func (s *state) deleteBan(key string) (outcome, changes) {
	b, ok := tree.Get(s.bans, key)
	if !ok {
		return notFound, 0
	}
	s.bans = tree.Delete(s.bans, key)
	s.countBanLength(b, -1)
	s.banSpellings = tree.Delete(s.banSpellings, b.spellingKey())
	s.banEnds = tree.Delete(s.banEnds, endKey(b.Until, key))
	return done, changed(Bans)
}

func (s *state) sweepBans(now int64) (outcome, changes) {
	var ended []string
	most := tree.Rank(s.banEnds, endKey(now+1, ""))
	tree.Walk(s.banEnds, 0, func(k string, _ struct{}) bool {
		if len(ended) < most {
			ended = append(ended, k[len(endKey(0, "")):])
		}
		return len(ended) < most
	})
	for _, key := range ended {
		s.deleteBan(key)
	}
	if len(ended) == 0 {
		return done, 0
	}
	return done, changed(Bans)
}

// setConfig sets a value in one scope. A cluster-wide value removes the nodes' own values for that key, so that it
// takes effect on every node.
func (s *state) setConfig(c *setConfig) (outcome, changes) {
	key := pairKey(c.Scope, c.Key)
	if full(s.config, key, c.Max) {
		return tooMany, 0
	}
	ch := changed(Config)
	if c.Scope == Cluster {
		var own []string
		tree.Walk(s.config, 0, func(k string, _ string) bool {
			if scope, name := splitKey(k); scope != Cluster && name == c.Key {
				own = append(own, k)
			}
			return true
		})
		for _, k := range own {
			s.config = tree.Delete(s.config, k)
		}
		if s.withoutPluginKeys(func(string) bool { return true }, c.Key) {
			ch |= changed(PluginConfigs)
		}
	} else if s.withoutPluginKeys(func(node string) bool { return node == c.Scope }, c.Key) {
		ch |= changed(PluginConfigs)
	}
	s.config = tree.Put(s.config, key, c.Value)
	return done, ch
}

// withoutPluginKeys removes a key from the plugin configurations of the selected nodes, and reports whether any
// changed.
func (s *state) withoutPluginKeys(of func(node string) bool, key string) bool {
	type change struct {
		at    string
		pairs []Pair
	}
	var hits []change
	tree.Walk(s.plugins, 0, func(k string, pairs []Pair) bool {
		if node, _ := splitKey(k); !of(node) {
			return true
		}
		kept := make([]Pair, 0, len(pairs))
		for _, p := range pairs {
			if p.Key != key {
				kept = append(kept, p)
			}
		}
		if len(kept) < len(pairs) {
			hits = append(hits, change{k, kept})
		}
		return true
	})
	for _, h := range hits {
		s.plugins = tree.Put(s.plugins, h.at, h.pairs)
	}
	return len(hits) > 0
}

func (s *state) setPluginState(c *pluginState) (outcome, changes) {
	key := pairKey(c.Node, c.Plugin)
	if full(s.states, key, c.Max) {
		return tooMany, 0
	}
	s.states = tree.Put(s.states, key, c.Loaded)
	return done, changed(PluginStates)
}

func (s *state) setPluginConfig(c *pluginConfig) (outcome, changes) {
	key := pairKey(c.Node, c.Plugin)
	if full(s.plugins, key, c.Max) {
		return tooMany, 0
	}
	s.plugins = tree.Put(s.plugins, key, c.Pairs)
	ch := changed(PluginConfigs)
	for _, k := range c.Keys {
		if _, dropped := dropFrom(&s.config, pairKey(c.Node, k), Config); dropped != 0 {
			ch |= dropped
		}
	}
	return done, ch
}

func (s *state) putCredential(c *putCredential) (outcome, changes) {
	old, there := s.credential(c.Cred.Kind, c.Cred.ID)
	switch {
	case there && c.When == IfAbsent:
		return exists, 0
	case !there && c.When == IfPresent, c.Was != "" && old.Hash != c.Was:
		return notFound, 0
	case c.NoSuperusers && (old.Superuser || c.Cred.Superuser):
		return isSuperuser, 0
	case !there && tree.Len(s.creds) >= c.Max:
		return tooMany, 0
	}
	confined, ok := changes(0), true
	if !there {
		confined, ok = s.lists.confineNewUser(c.Cred.ID, c.ConfineAt, c.Max)
	} else if !c.SetSuperuser {
		c.Cred.Superuser = old.Superuser
	}
	if !ok {
		return tooMany, 0
	}
	return done, confined | s.replaceCredential(nil, old, c.Cred, c.Revocation)
}

// putMember stores a member's row. Node names must be unique.
func (s *state) putMember(c *putMember) (outcome, changes) {
	m := c.Member
	old, there := tree.Get(s.members, m.ID)
	switch {
	case there:
		m.Joined = old.Joined
	case !c.Join:
		return notFound, 0
	case tree.Len(s.members) >= c.Max:
		return tooMany, 0
	}
	taken := false
	tree.Walk(s.members, 0, func(id string, o Member) bool {
		taken = taken || o.Name == m.Name && id != m.ID && id != c.Replaces
		return !taken
	})
	if taken {
		return exists, 0
	}
	ch := changed(Members)
	if c.Replaces != "" && c.Replaces != m.ID {
		s.members = tree.Delete(s.members, c.Replaces)
		s.config = renamed(s.config, c.Replaces, m.ID)
		s.states = renamed(s.states, c.Replaces, m.ID)
		s.plugins = renamed(s.plugins, c.Replaces, m.ID)
		ch |= changed(Config) | changed(PluginStates) | changed(PluginConfigs)
	}
	s.members = tree.Put(s.members, m.ID, m)
	return done, ch
}

// dropMember deletes a node's row, configuration and plugin rows.
func (s *state) dropMember(id string) (outcome, changes) {
	out, ch := dropFrom(&s.members, id, Members)
	if out != done {
		return out, ch
	}
	s.config = without(s.config, id)
	s.states = without(s.states, id)
	s.plugins = without(s.plugins, id)
	return done, ch | changed(Config) | changed(PluginStates) | changed(PluginConfigs)
}

// without deletes all rows of a node.
func without[V any](t tree.Map[V], node string) tree.Map[V] {
	from := t
	tree.WalkPrefix(from, pairKey(node, ""), func(k string, _ V) { t = tree.Delete(t, k) })
	return t
}
