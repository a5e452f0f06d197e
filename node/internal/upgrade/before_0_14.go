package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// These steps concern the directories of 0.13.0 and earlier releases.
var before0_14 = []step{
	{precedes: v0_14, name: "ask about control characters in topics", needsOwnDefaults: true, check: checkUnportableTopics},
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
