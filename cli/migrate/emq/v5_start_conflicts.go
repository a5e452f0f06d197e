package emq

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// A node that starts from the configuration of EMQX 5 may have other access settings too. This file prevents a start that could weaken
// them, unless the operator has chosen the translation.

// combine returns the options that load the finished translation together with the node's other settings.
func (s *start) combine(v *reader5, o config.LoadOptions, d decision) config.LoadOptions {
	o.Environ = slices.DeleteFunc(slices.Clone(o.Environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return name == "EMQX_NAME" || name == "EMQX_HOST" || name == nameVariable || name == profileVariable ||
			slices.ContainsFunc(v.variables, func(e variable5) bool { return e.name == name })
	})
	var ignored []string
	if len(s.files) > 0 || s.statesRelease() {
		o, ignored = s.dropEarlierSettings(o)
	} else {
		o = s.keepEarlierSettings(v, o)
	}
	others := ignored
	if d != chosen {
		s.Unchosen = append(slices.DeleteFunc(slices.Clone(s.files), isRuleFile), s.ignoredVariables(s.variables)...) // acl.conf applies in any case
		if len(s.Unchosen) > 0 {
			others = append(s.findOtherRestrictions(v), ignored...)
		} else if len(ignored) > 0 {
			s.Unchosen = s.files
		}
		others = slices.Compact(slices.Sorted(slices.Values(others)))
	}
	switch {
	case len(others) == 0:
	case d == unchosen:
		// Precedence cannot protect the others, because EMQX's settings can add listeners, zones and users, and can replace the access rules.
		s.Faults = nil // their advice is right only if the operator wants the translation
		s.fault("", "", s.DescribeConflict(others)+s.describeUnusableRules())
	case d == continued:
		s.Notices = append(s.Notices, s.DescribeConflict(others))
	}
	return o
}

// keepEarlierSettings lets the variables and files of earlier releases apply. EMQX 5 ignores them, but nothing shows that they are
// left over, and they may restrict clients.
func (s *start) keepEarlierSettings(v *reader5, o config.LoadOptions) config.LoadOptions {
	s.noteKeptVariables(o.Environ)
	if variable := s.unformedCluster(); strings.HasPrefix(variable, "EMQX_CLUSTER__DISCOVERY=") && v.sourceOf("cluster.discovery_strategy") == "" {
		s.fault(variable, "", "the node would run alone; "+discoveryAdvice)
	}
	if origin, _ := s.own.Origin("plugins.loaded"); origin == config.OriginFile { // config.Load reads EMQ's list only if the key is not set
		s.Settings = slices.DeleteFunc(s.Settings, func(e config.Setting) bool { return e.Key == "plugins.loaded" })
	}
	if !s.hasEarlierFiles {
		o.Brought = nil
	}
	return o
}

func (s *start) noteKeptVariables(environ []string) {
	if names := slices.DeleteFunc(earlierVariables(environ), func(name string) bool { return !s.table.IsVariable(name) }); len(names) > 0 {
		s.Notices = append(s.Notices, "EMQX 5 ignores these variables of earlier releases, but they apply here, so the node may reject clients or lack features: "+
			enumerate(names)+"; remove them to get the behavior of EMQX 5")
	}
}

// dropEarlierSettings takes the variables and plugin files of earlier releases out of o, and returns those that restrict more than the
// translation. If a variable does, all variables stay, because they work together.
func (s *start) dropEarlierSettings(o config.LoadOptions) (_ config.LoadOptions, restricting []string) {
	environ, earlier := o.Environ, earlierVariables(o.Environ)
	o.Brought, o.Environ = nil, slices.DeleteFunc(slices.Clone(environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.Contains(earlier, name)
	})
	translated, _ := config.LoadValid(s.table, o) // config.Load reports the errors
	var files, variables []string
	for _, key := range s.restrictionsMissingIn(translated) {
		switch origin, source := s.own.Origin(key); {
		case origin == config.OriginFile && o.File == "" && key != config.ACLFileKey: // acl.conf is translated
			files = append(files, source)
		case slices.Contains(earlier, source):
			variables = append(variables, source)
		}
	}
	restricting = slices.Concat(files, variables)
	earlier = slices.DeleteFunc(earlier, func(name string) bool { return !strings.Contains(name, "__") && !s.table.IsVariable(name) })
	if len(variables) > 0 && !s.ignoresEarlier {
		o.Environ, variables = environ, nil
		s.noteKeptVariables(environ)
	} else if len(earlier) > 0 {
		s.Notices = append(s.Notices, "ignoring variables that EMQX 5 ignores too: "+enumerate(earlier))
	}
	if lost := slices.Concat(files, variables); len(lost) > 0 {
		s.Notices = append(s.Notices, "these access restrictions of earlier releases have no effect, as in EMQX 5: "+strings.Join(lost, ", ")+
			"; to enforce them, write them as settings of EMQX 5")
		if s.statesRelease() { // a change of the image can cause this, without any choice of the operator
			s.Unapplied = slices.Compact(slices.Sorted(slices.Values(lost)))
		}
	}
	return o, restricting
}

// earlierVariables returns the names of EMQX's variables in an environment from which the translated ones have been removed.
func earlierVariables(environ []string) (names []string) {
	for _, pair := range environ {
		name, _, _ := strings.Cut(pair, "=")
		isSecretFile := strings.HasSuffix(name, "COOKIE_FILE") || strings.HasSuffix(name, "PASSWORD_FILE")
		if strings.HasPrefix(name, variablePrefix) && !isSecretFile {
			names = append(names, name)
		}
	}
	return names
}

// findOtherRestrictions returns the files, variables and flags that restrict clients, and that are not part of EMQX 5's configuration.
func (s *start) findOtherRestrictions(v *reader5) (sources []string) {
	hasFiles := slices.ContainsFunc(s.files, func(path string) bool { return !isRuleFile(path) })
	for _, key := range s.restrictionsMissingIn(s.table.Defaults()) {
		k, _, _ := s.table.Lookup(key)
		_, source := s.own.Origin(key)
		isOfEMQX5 := slices.ContainsFunc(v.variables, func(e variable5) bool { return e.name == source })
		isOfSameDeployment := !hasFiles && strings.HasPrefix(source, variablePrefix) // the variables of all releases apply then
		if !isOfEMQX5 && !isOfSameDeployment && !k.IsAdminLogin() && key != config.ACLFileKey {
			sources = append(sources, source)
		}
	}
	rules := s.ownRuleFile()
	switch info, err := os.Stat(rules); {
	case config.IsAbsent(rules, err), v.usesShippedRules(): // in the second case, the node reads the file itself
	case err != nil, !v.hasFileSource, !isSameFile(info, v.aclPath), hasEarlierRules(rules):
		sources = append(sources, rules)
	}
	return sources
}

// ownRuleFile returns the path of the ACL file without a translation. The image names its file only if that can be examined.
func (s *start) ownRuleFile() string {
	if path := filepath.Join(s.etc, "acl.conf"); s.own.File() == "" && cannotExamine(path) {
		return path
	}
	return s.own.Path(config.ACLFileKey)
}

// describeUnusableRules completes the advice to turn the translation off, if the node could not use its ACL file then.
func (s *start) describeUnusableRules() string {
	path := s.ownRuleFile()
	switch text, err := readText(path, maxFile); {
	case err == nil && emqx5Rules().MatchString(text):
		return ", and remove or rewrite " + path + ", which has the syntax of EMQX 5"
	case cannotExamine(path):
		return ", and repair or remove " + path + ", which cannot be examined"
	}
	return ""
}

// cannotExamine reports whether a file may exist although it cannot be found, as behind a link without a target.
func cannotExamine(path string) bool {
	_, err := os.Stat(path)
	return err != nil && !config.IsAbsent(path, err)
}

// restrictionsMissingIn returns the keys with which the node would restrict access without a translation, and other does not.
func (s *start) restrictionsMissingIn(other *config.Config) (keys []string) {
	authPlugins := authPluginName().FindAllString(s.own.Raw("plugins.loaded"), -1)
	for _, w := range other.Policy(nil).Weaker(s.own.StatedPolicy(authPlugins, config.OriginFile)) {
		if w.IsPlugin && other.Text(config.AnonymousKey) != "false" {
			keys = append(keys, "plugins.loaded")
		} else if !w.IsPlugin && !w.IsUnused {
			keys = append(keys, w.Key)
		}
	}
	return keys
}

var authPluginName = lazyregexp.New(`auth_\w*`)
