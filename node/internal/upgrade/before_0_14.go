package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/authhttp"
)

// These steps concern the directories of 0.13.0 and earlier releases.
var before0_14 = []step{
	{precedes: v0_14, name: "ask about control characters in topics", needsOwnDefaults: true, check: checkUnportableTopics},
	{precedes: v0_14, name: "ask about the topics that an HTTP service ignores", check: checkIgnoredTopics, needsOwnDefaults: true},
	{precedes: v0_14, name: "ask before an HTTP service overrides deny rules", check: checkAllowedTopics},
	{precedes: v0_14, name: "advise on the topics that an HTTP service ignores", advise: adviseOnIgnoredTopics},
	{precedes: v0_14, name: "advise on the replays of groups", advise: adviseOnReplays},
}

// strictTopicsAdvice ends the alert of 0.13.0 about an accepted topic with a control character.
var strictTopicsAdvice = lazyregexp.New(`turn on (zone\.[^. ]+\.strict_topics)\.$`)

// checkUnportableTopics concerns each zone in which the history of alerts shows a topic that the default now rejects.
func checkUnportableTopics(a Access) (err error) {
	var alerts []struct{ Name, Message string }
	text, _ := a.read("history.alerts")
	_ = json.Unmarshal([]byte(text), &alerts) // a missing or damaged history shows no such client
	var asked []string
	for _, alert := range slices.Backward(alerts) {
		key := "zone.external.strict_topics" // the history may have shortened the message
		if match := strictTopicsAdvice().FindStringSubmatch(alert.Message); match != nil && a.Config.Has(match[1]) {
			key = match[1]
		}
		if alert.Name != alarm.UnportableTopic.ID() || a.isStated(key) || slices.Contains(asked, key) {
			continue
		}
		asked = append(asked, key)
		evidence, _, _ := strings.Cut(alert.Message, " Subscribers that use libmosquitto")
		err = errors.Join(err, fmt.Errorf("a client's topic with a control character or a noncharacter is now rejected, and MQTT 3 cannot tell the client. "+
			"The history of alerts has such a topic: %s If that client is fixed or may lose those messages, start the node once with --set %[2]s=auto; "+
			"to accept them as before, add %[2]s = off to the configuration", evidence, key))
	}
	return err
}

// asksServiceAboutTopics reports whether auth_http runs with a request about topics.
func (a Access) asksServiceAboutTopics() bool {
	return slices.Contains(a.Plugins, "auth_http") && a.Config.String("auth.http.acl_req") != ""
}

// isNewlyConfinedByService reports whether the answer ignore has granted topics that it now denies.
func (a Access) isNewlyConfinedByService() bool {
	return a.asksServiceAboutTopics() && !a.isStated(authhttp.NomatchKey) && !a.Config.HasOriginalDefaults() && a.leavesTopicsOpen()
}

// checkIgnoredTopics concerns a service that only denies, and answers ignore for all other topics.
func checkIgnoredTopics(a Access) error {
	if !a.isNewlyConfinedByService() || authhttp.HasSampleTopicURL(a.Config) {
		return nil
	}
	return fmt.Errorf("a topic for which the service of auth_http answers ignore is now denied unless a rule allows it, and MQTT 3 cannot tell a client "+
		"that a message was denied. If the service allows all topics that your clients use, start the node once with --set %[1]s=auto; "+
		"to keep the earlier behavior, add %[1]s = per_client to the configuration", authhttp.NomatchKey)
}

// checkAllowedTopics concerns a value that earlier releases ignored, and that now takes precedence over all access rules.
func checkAllowedTopics(a Access) error {
	if !a.asksServiceAboutTopics() || a.Config.String(authhttp.NomatchKey) != "allow" {
		return nil
	}
	return fmt.Errorf("the value allow of %[1]s had no effect, and would now permit each topic for which the service answers ignore, "+
		"even if an access rule denies it. To keep the earlier behavior, set %[1]s = per_client; "+
		"to permit those topics, start the node once with --set %[1]s=per_client, and then restart it", authhttp.NomatchKey)
}

// adviseOnIgnoredTopics concerns the sample URL, where usually no service answers, and a value of the key that earlier releases ignored.
func adviseOnIgnoredTopics(a Access) []string {
	switch value := a.Config.String(authhttp.NomatchKey); {
	case a.isNewlyConfinedByService() && authhttp.HasSampleTopicURL(a.Config):
		return []string{fmt.Sprintf("if a service answers at the default URL of auth.http.acl_req, a topic for which it answers ignore is now denied "+
			"unless a rule allows it: to keep the earlier behavior, set %s = per_client", authhttp.NomatchKey)}
	case a.asksServiceAboutTopics() && slices.Contains([]string{"deny", "deny_all"}, value):
		return []string{fmt.Sprintf("%[1]s = %[2]s had no effect, and now decides each topic for which the service answers ignore: "+
			"to keep the earlier behavior, set %[1]s = per_client", authhttp.NomatchKey, value)}
	}
	return nil
}

// adviseOnReplays asks nothing, because a suspended replay keeps its position.
func adviseOnReplays(a Access) []string {
	if !a.Stored.HasGroups() {
		return nil
	}
	return []string{"a topic that only a group allows can no longer be replayed from a stream: " +
		"to keep that right, run: lacewing ctl acl group add-rules GROUP 'allow subscribe $replay/#'"}
}
