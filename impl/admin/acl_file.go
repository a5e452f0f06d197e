package admin

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// OriginalACLFile names mosquitto's files from which the ACL file in effect is generated. It returns "" if an operator has written that file.
func OriginalACLFile(cfg *config.Config) string {
	m := cfg.Mosquitto()
	if m == nil || !slices.ContainsFunc(cfg.TranslatedValues(), func(v config.Value) bool { return v.Key == config.ACLFileKey }) {
		return ""
	}
	return m.ACLFile
}
