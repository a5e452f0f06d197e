package emq

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// A node that starts from the files of EMQX 5 may have other access settings too. This file prevents a start that could weaken them.

// checkConflicts adds a fault if the files of EMQX 5 conflict with other access settings. o has the translation.
func (s *start) checkConflicts(v *reader5, o config.LoadOptions, files []string) {
	if len(files) == 0 {
		return
	}
	// Files that nobody has named may be left over. The exception is acl.conf, which applies with and without a translation.
	i := slices.IndexFunc(files, func(path string) bool { return filepath.Base(path) != "acl.conf" })
	mayBeLeftOver := i >= 0 && s.main == "" && s.own.String(config.EMQX5Key) == "auto"
	if others := s.findOtherRestrictions(v); mayBeLeftOver && len(others) > 0 {
		// Precedence cannot protect them, because EMQX's files can add listeners, zones and users, and can replace the access rules.
		s.Faults = nil // their advice is right only if the operator wants the translation
		s.fault(files[i], "", "this belongs to EMQX 5, and could weaken the access restrictions in "+enumerate(others)+
			"; set LACEWING_COMPAT__EMQX5_CONFIG=off to ignore the files of EMQX 5, or LACEWING_COMPAT__EMQX5_CONFIG=on to apply them")
		return
	}
	s.checkEarlierSettings(o, files[0])
}

// findOtherRestrictions returns the files, variables and flags that restrict clients, and that are not part of EMQX 5's configuration.
func (s *start) findOtherRestrictions(v *reader5) (sources []string) {
	for _, key := range s.restrictionsMissingIn(s.table.Defaults()) {
		k, _, _ := s.table.Lookup(key)
		_, source := s.own.Origin(key)
		isOfEMQX5 := slices.ContainsFunc(v.variables, func(e variable5) bool { return e.name == source })
		if !isOfEMQX5 && k.Guards != config.Administration && key != config.ACLFileKey {
			sources = append(sources, source)
		}
	}
	rules := s.own.Path(config.ACLFileKey)
	if info, err := os.Stat(rules); err == nil {
		isTranslated := v.hasFileSource && isSameFile(info, v.aclPath) && !hasEarlierRules(rules)
		if !isTranslated {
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
