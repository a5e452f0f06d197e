package manifest

import (
	"errors"
	"regexp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// The forms in which shells, CI systems and template engines write a variable.
const (
	// clearVariable cannot be mistaken for a placeholder such as ${clientid}, or for a topic such as $SYS.
	clearVariable = `\$\{[A-Z_][A-Z0-9_]*\}|\$\{\w+:?[-=?+][^}]*\}|\$\{env[:.]\w+\}|\$?\{\{[^{}"]+\}\}|<%=.+%>|\$[A-Z][A-Z0-9]*_[A-Z0-9_]+`
	anyVariable   = clearVariable + `|\$\{[^}]+\}|\$[A-Za-z_]\w*|\$\(.+\)|%[A-Z_][A-Z0-9_]+%`
)

var (
	hasVariable = regexp.MustCompile(clearVariable)
	isVariable  = regexp.MustCompile(`^\s*(` + anyVariable + `)\s*$`)
	// urlVariable matches a variable as the password of a URL.
	urlVariable = regexp.MustCompile(`://[^/@:]*:(` + anyVariable + `)@`)
	// placeholder matches what the value of a header may have.
	placeholder = regexp.MustCompile(`^\s*\$\{[a-z][\w.]*\}\s*$`)
)

// checkVariables looks for a variable that its author expects to be expanded. As a secret, its name would be known to
// everyone who can read the file, so that is an error. Elsewhere it causes a warning.
func (p *planner) checkVariables(what, name string, key config.Key, text string) error {
	isHeader := strings.Contains(name, ".header.") || strings.Contains(name, ".headers.")
	found := hasVariable.MatchString(text)
	var inSecret bool
	switch {
	case isHeader: // the value may be a template
		inSecret = isVariable.MatchString(text) && !placeholder.MatchString(text) || found && strings.Contains(strings.ToLower(name+text), "authorization")
	case key.Type == config.SecretT:
		inSecret = found || isVariable.MatchString(text)
	default:
		inSecret = urlVariable.MatchString(text) || found && !hasVariable.MatchString(maskTokens(name, text))
	}
	if inSecret {
		return errors.New("variables are not expanded in text; write {env: NAME} to take the whole value from the environment")
	}
	if found {
		p.warn("%s: variables are not expanded in text; to take the whole value from the environment, write {env: NAME}", what)
	}
	return nil
}
