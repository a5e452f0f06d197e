package emq

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// A node that starts from the configuration of EMQX 5 may have other access settings too. This file prevents a start that could weaken them.

// checkConflicts adds a fault if the files or variables of EMQX 5 conflict with other access settings. o has the translation.
func (s *start) checkConflicts(v *reader5, o config.LoadOptions, files, variables []string) {
	// acl.conf is not among the candidates, because it applies with and without a translation.
	candidates := slices.DeleteFunc(slices.Clone(files), func(path string) bool { return filepath.Base(path) == "acl.conf" })
	others := s.findOtherRestrictions(v)
	if len(candidates) == 0 { // variables of several releases come from one deployment, and all of them apply
		others = slices.DeleteFunc(others, func(source string) bool { return strings.HasPrefix(source, variablePrefix) })
	}
	candidates = append(candidates, s.ignoredVariables(variables)...)
	isChosen := s.main != "" || s.own.String(config.EMQX5Key) == "on"
	switch {
	case !isChosen && len(candidates) > 0 && len(others) > 0:
		// Precedence cannot protect the others, because EMQX's settings can add listeners, zones and users, and can replace the access rules.
		s.Faults = nil // their advice is right only if the operator wants the translation
		s.fault("", "", "the settings of EMQX 5 in "+enumerate(candidates)+" could weaken the access restrictions in "+enumerate(others)+
			"; if those settings are meant for this node, set LACEWING_COMPAT__EMQX5_CONFIG=on; "+
			"if they are left over, remove them or set LACEWING_COMPAT__EMQX5_CONFIG=off")
	case len(files) > 0:
		s.checkEarlierSettings(o, files[0])
	}
}

// findOtherRestrictions returns the files, variables and flags that restrict clients, and that are not part of EMQX 5's configuration.
func (s *start) findOtherRestrictions(v *reader5) (sources []string) {
	for _, key := range s.restrictionsMissingIn(s.table.Defaults()) {
		k, _, _ := s.table.Lookup(key)
		_, source := s.own.Origin(key)
		isOfEMQX5 := slices.ContainsFunc(v.variables, func(e variable5) bool { return e.name == source })
		isAdminLogin := k.Guards == config.Administration && k.Type != config.Address // every deployment has a password or a cookie
		if !isOfEMQX5 && !isAdminLogin && key != config.ACLFileKey {
			sources = append(sources, source)
		}
	}
	rules := s.own.Path(config.ACLFileKey)
	if info, err := os.Stat(rules); err == nil {
		isTranslated := v.hasFileSource && isSameFile(info, v.aclPath) && !hasEarlierRules(rules)
		if staysInUse := v.usesShippedRules(); !isTranslated && !staysInUse {
			sources = append(sources, rules)
		}
	}
	return sources
}

// checkEarlierSettings prevents the start if an ignored variable or plugin file restricts access, and the translated options o do not.
// file is the reason for ignoring them.
func (s *start) checkEarlierSettings(o config.LoadOptions, file string) {
	translated, _ := config.LoadValid(s.table, o) // config.Load reports the errors
	var lost []string
	for _, key := range s.restrictionsMissingIn(translated) {
		origin, source := s.own.Origin(key)
		isOfIgnoredFile := origin == config.OriginFile && o.File == "" && key != config.ACLFileKey // acl.conf is translated
		if isOfIgnoredFile || slices.Contains(s.dropped, source) {
			lost = append(lost, source)
		}
	}
	if len(lost) == 0 {
		return
	}
	// Those settings work together, so moving only some of them could leave the node open.
	advice := "remove them if the settings of EMQX 5 are what you want"
	if s.main == "" {
		advice = "set LACEWING_COMPAT__EMQX5_CONFIG=off to use them instead of this file, or " + advice
	}
	s.fault(file, "", "beside this file of EMQX 5, the settings of earlier releases have no effect, but these restrict access: "+
		strings.Join(lost, ", ")+"; "+advice)
}

// restrictionsMissingIn returns the keys with which the node would restrict access without a translation, and other does not.
func (s *start) restrictionsMissingIn(other *config.Config) []string {
	keys := s.own.WidenedIn(other)
	if strings.Contains(s.own.Raw("plugins.loaded"), "auth_") && other.Bool("mqtt.allow_anonymous") {
		keys = append(keys, "plugins.loaded")
	}
	return keys
}
