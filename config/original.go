package config

// The keys whose default, auto, closes a node.
const (
	AnonymousKey = "mqtt.allow_anonymous"
	NoMatchKey   = "mqtt.acl_nomatch"
)

// AdminPasswordKey has the password of the initial admin user.
const AdminPasswordKey = "dashboard.default_user.password"

// TrustUsernamesKey gives a client the rights of its username even if its login has not verified it.
const TrustUsernamesKey = "mqtt.trust_usernames"

// HasOriginalDefaults reports whether the operator has asked for the behavior of EMQ or EMQX: with a main file of theirs, with the
// files of EMQX 5, or by stating compat.emqx5_config. Such a node has their open defaults and their built-in access rules. Neither
// compat.release nor variables count, because a lost file or a left-over variable must not open a node.
func (c *Config) HasOriginalDefaults() bool { return c.hasEMQFile || c.followsEMQX5() }

func (c *Config) followsEMQX5() bool {
	mode := c.set[EMQX5Key].value.raw
	return mode == "on" || IsEMQXRelease(mode) || c.translation != nil && c.translation.HasFiles
}

// defaultOf returns the default of a key on this node.
func (c *Config) defaultOf(k *Key) string {
	switch {
	case k.Name == AnonymousKey && !c.followsEMQX5(): // EMQ 2 and 3 admit anonymous clients only if their file says so
	case k.Original != "" && c.HasOriginalDefaults():
		return k.Original
	}
	return k.Default
}

// Anonymous says which clients a zone admits without a login.
type Anonymous byte

// The values of [Zone.Anonymous], from the strictest to the most permissive.
const (
	NoAnonymous Anonymous = iota
	// LocalUntilPlugin admits local clients and clients with a verified certificate while no authentication plugin is loaded.
	LocalUntilPlugin
	// AllUntilPlugin admits all clients while no authentication plugin is loaded, as EMQX 5 does.
	AllUntilPlugin
	AllAnonymous
)

func (c *Config) anonymousIn(zone string) Anonymous {
	e := c.must("zone." + zone + ".allow_anonymous")
	isDerived := e.origin == OriginDefault || e.isTranslated && c.Mosquitto() == nil // EMQX 5 has no such setting
	switch {
	case e.value.raw == auto:
		return LocalUntilPlugin
	case e.value.num == 0:
		return NoAnonymous
	case isDerived && c.Bool("zone."+zone+".enable_authn"):
		return AllUntilPlugin
	}
	return AllAnonymous
}

// IsOpen reports whether the zone admits anonymous clients from anywhere. hasPlugin says whether an authentication plugin is loaded.
func (a Anonymous) IsOpen(hasPlugin bool) bool {
	return a == AllAnonymous || a == AllUntilPlugin && !hasPlugin
}

// EndsDefaultPassword reports whether the node's first login ends the default password of its admin user, which nobody has asked for.
func (c *Config) EndsDefaultPassword() bool {
	return !c.IsSet(AdminPasswordKey) && !c.HasOriginalDefaults()
}
