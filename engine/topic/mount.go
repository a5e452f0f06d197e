package topic

import "strings"

// TenantPrefix begins the topics of all tenants: $tenant/NAME/topic.
const TenantPrefix = "$tenant/"

// DelayedPrefix begins the topic of a delayed message: $delayed/seconds/topic.
const DelayedPrefix = "$delayed/"

// DelayLen returns the length of the prefix $delayed/seconds/ of name, or 0 if name has none.
func DelayLen[S text](name S) int {
	if len(name) < len(DelayedPrefix) || string(name[:len(DelayedPrefix)]) != DelayedPrefix {
		return 0
	}
	for i := len(DelayedPrefix); i < len(name); i++ {
		if name[i] == '/' {
			return i + 1
		}
	}
	return 0
}

// TenantOf returns the level that follows $tenant/ in a name or filter, which may also be that of a delayed message. ok is
// false if s is not under $tenant/.
func TenantOf(s string) (tenant string, ok bool) {
	rest, ok := strings.CutPrefix(s[DelayLen(s):], TenantPrefix)
	if !ok {
		return "", false
	}
	tenant, _, _ = strings.Cut(rest, "/")
	return tenant, true
}

// TrimTenant returns a name or filter without the prefix $tenant/NAME/, if it has one. That is how the tenant's clients know it.
func TrimTenant(s string) string {
	if rest, ok := strings.CutPrefix(s, TenantPrefix); ok {
		_, s, _ = strings.Cut(rest, "/")
	}
	return s
}

// HiddenInTenant applies [MQTT-4.7.2-1] to the topics of a tenant. It reports whether filter has a wildcard, and name a $,
// directly after the same prefix $tenant/NAME/.
func HiddenInTenant[F, N text](filter F, name N) bool {
	if len(name) < len(TenantPrefix) || string(name[:len(TenantPrefix)]) != TenantPrefix {
		return false
	}
	for i := 0; i+1 < min(len(filter), len(name)) && filter[i] == name[i]; i++ {
		if name[i] == '/' && i >= len(TenantPrefix) {
			return name[i+1] == '$' && (filter[i+1] == '+' || filter[i+1] == '#')
		}
	}
	return false
}

// MountFilter adds a mountpoint to a filter that has no prefix other than $local/.
func MountFilter(mountpoint, filter string) string {
	if rest, local := CutLocal(filter); local && mountpoint != "" {
		return LocalPrefix + mountpoint + rest
	}
	return mountpoint + filter
}

var longPlaceholders = strings.NewReplacer("${username}", "%u", "${clientid}", "%c")

// FillMountpoint returns the mountpoint that template gives a client. ${username} and ${clientid} are like %u and %c. ok is
// false if a name is not acceptable for [Mounting].
func FillMountpoint(template string, o Owner) (mountpoint string, ok bool) {
	return FillMountpointWith(template, o, func(string) (string, bool) { return "", false })
}

// attributePrefix begins the placeholder for a client attribute.
const attributePrefix = "${client_attrs."

// HasAttribute reports whether a mountpoint has the placeholder ${client_attrs.NAME}.
func HasAttribute(template string) bool { return strings.Contains(template, attributePrefix) }

// FillMountpointWith is FillMountpoint for a client that has attributes. The rules for names also apply to their values.
func FillMountpointWith(template string, o Owner, attribute func(name string) (string, bool)) (mountpoint string, ok bool) {
	if o.Username == "" && !strings.Contains(template, "${username}") {
		o.Username = "%u" // clients without a username share one mountpoint, as in EMQ
	}
	if strings.Contains(template, "${") {
		template = longPlaceholders.Replace(template)
	}
	var filled []byte
	for {
		before, rest, found := strings.Cut(template, attributePrefix)
		if filled, ok = Fill(filled, before, o, Mounting); !ok || !found {
			return string(filled), ok
		}
		name, after, _ := strings.Cut(rest, "}")
		value, _ := attribute(name)
		if filled, ok = Fill(filled, "%c", Owner{ClientID: value}, Mounting); !ok {
			return "", false
		}
		template = after
	}
}

// UnknownPlaceholder returns the first placeholder in a mountpoint that FillMountpointWith does not replace, or "". Besides
// ${...}, it recognizes the short placeholders that other settings accept, such as %a, unless they begin a word.
func UnknownPlaceholder(template string) string {
	for i := 0; i+1 < len(template); i++ {
		switch rest := template[i:]; {
		case strings.HasPrefix(rest, "${username}"), strings.HasPrefix(rest, "${clientid}"):
		case strings.HasPrefix(rest, attributePrefix) && strings.Index(rest, "}") > len(attributePrefix):
		case strings.HasPrefix(rest, "${"):
			return strings.SplitAfter(rest, "}")[0]
		case rest[0] == '%' && strings.Contains("aACdelmpPrt", rest[1:2]) && (len(rest) == 2 || strings.Contains("/-_.:%", rest[2:3])):
			return rest[:2]
		}
	}
	return ""
}

// certificateLevel is the level below which Sparkplug's birth certificates are stored, as it appears behind a mountpoint.
const certificateLevel = "/$sparkplug/"

// MayBeHidden reports whether [Hidden] can be true for a name.
func MayBeHidden(name string) bool { return strings.IndexByte(name, '$') >= 0 }

// Hidden reports whether a subscription does not get the messages of a name that its filter matches. In addition to
// [HiddenInTenant], a + does not stand for the level $sparkplug. The messages below that level are copies from other topics, which
// the subscriber may not be allowed to read.
func Hidden(filter, name string) bool {
	if HiddenInTenant(filter, name) {
		return true
	}
	mountpoint, _, found := strings.Cut(name, certificateLevel)
	if !found {
		return false
	}
	for range strings.Count(mountpoint, "/") + 1 {
		_, filter, _ = strings.Cut(filter, "/")
	}
	return strings.HasPrefix(filter, "+")
}
