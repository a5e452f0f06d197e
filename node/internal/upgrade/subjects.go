package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.12.0 renamed the clients whose username is a subject with an attribute such as a mail address, and translated mosquitto's
// use_subject_as_username to names that are not mosquitto's. A deny rule for a former name no longer applies, so both need a choice.

const certNameKey = ".peer_cert_as_username"

// maxListedNames limits the length of a question about a whole fleet.
const maxListedNames = 1000

// checkEarlierSubjects prevents the start while a rule or a list has a subject only in the spelling of 0.11.0.
func checkEarlierSubjects(a Access) error {
	if !a.usesDN() {
		return nil
	}
	var missing []string
	names, _ := a.Rules.Names()
	slices.Sort(names)
	for _, name := range slices.Compact(slices.Clone(names)) {
		present := certname.FromEarlier(name)
		if _, exists := slices.BinarySearch(names, present); !exists {
			missing = append(missing, fmt.Sprintf("the common access rules have %q: add the same rules for %q", name, present))
		}
	}
	if a.Config.Bool("mqtt.user_acl") {
		a.Stored.EachAccessList(0, func(l *raftstore.AccessList) bool {
			if present := certname.FromEarlier(l.Username); present != l.Username && a.Stored.AccessList(present) == nil {
				missing = append(missing, fmt.Sprintf("the user %q has a list: add the same list for %q", l.Username, present))
			}
			return true
		})
	}
	if len(missing) == 0 {
		return nil
	}
	if more := len(missing) - maxListedNames; more > 0 {
		missing = append(missing[:maxListedNames], fmt.Sprintf("and %d more", more))
	}
	return errors.New("since 0.12.0, the subject of a certificate has text in place of =# and hexadecimal digits, so some access rules no longer " +
		"apply to their clients. Add the present names, or delete the rules that you no longer need. " +
		"To change stored rules and lists, use the earlier release, which still runs:\n  " + strings.Join(missing, "\n  "))
}

// usesDN reports whether a subject in the spelling of dn becomes a username or an attribute, or has done so until now.
func (a Access) usesDN() bool {
	return len(a.findRenamingListeners()) > 0 || a.hasDNUsernames() || slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool {
		return strings.HasSuffix(v.Key, ".client_attrs") && strings.Contains(v.Text, "dn")
	})
}

// hasDNUsernames covers the listeners of gateways too.
func (a Access) hasDNUsernames() bool {
	return slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool { return strings.HasSuffix(v.Key, certNameKey) && v.Text == "dn" })
}

// adviseOnEarlierSubjects concerns the uses of the earlier spelling that cannot be converted.
func adviseOnEarlierSubjects(a Access) (all []string) {
	if !a.usesDN() {
		return nil
	}
	_, expressions := a.Rules.Names()
	for _, e := range expressions {
		if strings.Contains(e, "=#") {
			all = append(all, fmt.Sprintf("since 0.12.0, the subject of a certificate has text in place of =# and hexadecimal digits: "+
				"check that the expression %q in the access rules matches that text", e))
		}
	}
	if a.predates012() {
		all = append(all, "a client whose certificate has a subject with a mail address, DC, UID or a similar attribute gets another username, "+
			"with text in place of =# and hexadecimal digits: rename it in your users and backends, and let it keep its session "+
			"by setting zone.NAME.session_user_mismatch = recheck until it has connected")
	}
	return all
}

// findRenamingListeners returns the listeners that have rfc2253 only from the translation of a mosquitto.conf, which used to give dn.
func (a Access) findRenamingListeners() []config.Listener {
	return slices.DeleteFunc(slices.Clone(a.Config.Listeners()), func(l config.Listener) bool {
		origin, _ := a.Config.Origin(l.Key() + certNameKey)
		isTranslated := a.Config.Mosquitto() != nil && origin == config.OriginFile
		return l.PeerCertAsUsername != "rfc2253" || !isTranslated
	})
}

// checkMosquittoSubjects names variables, because a mosquitto.conf cannot have keys.
func checkMosquittoSubjects(a Access) (err error) {
	for _, l := range a.findRenamingListeners() {
		sessions := "and keep their sessions if you also set " + variableOf("zone."+l.Zone+".session_user_mismatch") + "=recheck until each has connected"
		if a.Config.Bool("zone." + l.Zone + ".use_username_as_clientid") {
			sessions = "and cannot keep their sessions, because use_username_as_clientid changes their client IDs too"
		}
		err = errors.Join(err, fmt.Errorf("use_subject_as_username now gives the clients of %s the usernames that mosquitto gives them, "+
			"such as emailAddress=ops@example.com,CN=pump in place of CN=pump,1.2.840.113549.1.9.1=ops@example.com. "+
			"To keep today's usernames, set the variable %[2]s=dn, and keep it set. To change to mosquitto's, give each device its access rules "+
			"under both names until it has connected, and start the node once with %[2]s=rfc2253. The renamed devices stay subject to their bans, %[3]s",
			l.Key(), variableOf(l.Key()+certNameKey), sessions))
	}
	return err
}

func variableOf(key string) string {
	return config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
}
