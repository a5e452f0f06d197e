package access

import (
	"os"

	"github.com/lacewing-mqtt/lacewing/config"
)

// BuiltInRules is the name of the default rules in messages.
const BuiltInRules = "built-in rules"

// ReadFile returns the text of an ACL file and its name for messages.
// If the default file is missing, it returns the text builtIn.
func ReadFile(name, builtIn string) (text, from string, err error) {
	file, err := os.ReadFile(name)
	text, from = builtIn, BuiltInRules
	if err == nil {
		from = name
		text, err = config.Text(file)
	} else if config.IsAbsent(name, err) && name == config.DefaultACLFile {
		err = nil
	}
	return text, from, err
}
