package legacy

import "strings"

// replacements has the commands of EMQX 5 that are not emulated, by their first one or two words. The value is the command of
// "lacewing ctl" that takes their place, or "" if there is none.
var replacements = map[string]string{
	"data export": "backup", "data import": "restore", "data": "backup",
	"conf show": "config list", "conf show_keys": "config list", "conf reload": "reload configuration", "conf": "config set",
	"authz": "acl delete-cached", "pem_cache": "reload certificates", "traces": "trace", "rules": "rules", "banned": "banned",
	"gateway": "plugins", "gateway-clients": "clients", "gateway-registry": "plugins", "gateway-metrics": "broker",
	"topics": "routes", "observer": "top", "olp": "alerts", "ds": "store", "cluster_call": "cluster status",
	"cluster discovery": "config set", "node": "cluster drain", "rebalance": "cluster drain", "api_keys": "apikeys",
	"retainer reindex": "", "exclusive": "", "license": "",
}

// findReplacement returns the command of EMQX 5 that args begin with, if it is not emulated, and says what to use instead.
func findReplacement(args []string) (lacked, advice string) {
	for n := min(2, len(args)); n > 0; n-- {
		lacked = strings.Join(args[:n], " ")
		if ours, isLacked := replacements[lacked]; isLacked && ours == "" {
			return lacked, "it has no such feature"
		} else if isLacked {
			return lacked, `use "lacewing ctl ` + ours + `", whose --help has the details`
		}
	}
	return "", ""
}
