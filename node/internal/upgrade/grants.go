package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Release 0.12.0 and earlier ones granted access in some unclear cases. A fleet may depend on that, so each case needs a choice.

// checkHTTPAnswers concerns every service whose responses were read as with answer = status, because only its operator knows them.
func checkHTTPAnswers(a Access) error {
	const key = "auth.http.auth_req.answer"
	if !slices.Contains(a.Plugins, "auth_http") || a.isStated(key) || a.Config.String(key) != "auto" || a.Config.String("auth.http.format") == "emqx5" {
		return nil
	}
	usesDefault := func(request string) bool {
		return a.Config.String("auth.http."+request) != "" && !a.isStated("auth.http."+request+".answer")
	}
	if !slices.ContainsFunc([]string{"auth_req", "super_req", "acl_req"}, usesDefault) {
		return nil
	}
	return fmt.Errorf(`auth_http now grants access only for a clear yes: a 200 with an empty body, with ok, true or allow as its body or its "result", `+
		`or with only the documented fields of a login. A body such as {"code":0} is now a failure. `+
		"If your service answers with a clear yes, start the node once with --set %[1]s=auto; "+
		"to take every other 200 for a yes as before, add %[1]s = status to the configuration", key)
}

// checkClientCerts repeats an error of the listeners at a time when the earlier release can still run.
func checkClientCerts(a Access) (err error) {
	for _, v := range a.Config.Values() {
		listener, isDemand := strings.CutSuffix(v.Key, ".fail_if_no_peer_cert")
		if !isDemand || strings.HasPrefix(listener, "auth.") || a.isOff(listener) {
			continue
		}
		if fault := a.Config.CheckClientCerts(listener); fault != nil {
			err = errors.Join(err, fmt.Errorf("a demand for client certificates must now be complete: %w", fault))
		}
	}
	return err
}

// isOff reports whether a listener has no address. Some listeners of gateways have their address in another key, and count as on.
func (a Access) isOff(listener string) bool {
	return a.Config.Has(listener) && slices.Contains([]string{"", "off"}, a.Config.Text(listener))
}
