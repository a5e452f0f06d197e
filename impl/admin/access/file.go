package access

import (
	"os"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// BuiltInRules is the name of the default rules in messages.
const BuiltInRules = "built-in rules"

// ReadFile returns the text of an ACL file and its name for messages.
// If the default file is missing, it returns the built-in rules, or with replacesEMQX those that EMQX ships.
func ReadFile(name string, replacesEMQX bool) (text, from string, err error) {
	file, err := os.ReadFile(name)
	text, from = acl.DefaultText, BuiltInRules
	if replacesEMQX {
		text = acl.DefaultTextOfEMQX5
	}
	if err == nil {
		from = name
		text, err = config.Text(file)
	} else if config.IsAbsent(name, err) && name == config.DefaultACLFile {
		err = nil
	}
	return text, from, err
}
