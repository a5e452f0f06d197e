package authusername

import (
	"errors"
	"net/url"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const (
	emptyPasswordKey = "auth.user.empty_password"
	bindingKey       = "auth.user.binding."
)

var limitKeys = []config.Key{
	{
		Name: emptyPasswordKey, Type: config.Enum, Enum: []string{"check", "refuse"}, Default: "check", Plugin: Kind,
		Guards: config.Logins, Permissive: "check", Unlisted: true,
		Doc: "How the plugin treats an empty password. check compares it like any other. refuse rejects it even if it is the user's password, as mosquitto does.",
	},
	{
		Name: bindingKey + "$N", Type: config.String, Plugin: Kind, Guards: config.Logins, Unlisted: true,
		Check: func(text string) error { _, _, err := parseBinding(text); return err },
		Doc:   "A username and a client ID, separated by a space and in percent-encoding, such as pump pump%201. The plugin accepts that user's password only with a client ID that is bound to the user.",
	},
}

func parseBinding(text string) (username, clientID string, err error) {
	words := strings.Fields(text)
	if len(words) == 0 {
		return "", "", nil
	}
	if len(words) != 2 {
		return "", "", errors.New("is not a username and a client ID that are separated by a space")
	}
	if username, err = url.PathUnescape(words[0]); err == nil {
		clientID, err = url.PathUnescape(words[1])
	}
	if err != nil {
		err = errors.New("is not in percent-encoding; write %25 for a percent sign")
	}
	return username, clientID, err
}

// limits refuses some logins whose password is right.
type limits struct {
	refusesEmpty bool
	clientIDs    map[string]map[string]bool // by username, for the users that have bindings
}

func readLimits(cfg *config.Config) limits {
	l := limits{refusesEmpty: cfg.String(emptyPasswordKey) == "refuse", clientIDs: map[string]map[string]bool{}}
	for _, n := range cfg.Instances(bindingKey + "$N") {
		username, clientID, _ := parseBinding(cfg.String(bindingKey + n)) // the key's Check has passed
		if l.clientIDs[username] == nil {
			l.clientIDs[username] = map[string]bool{}
		}
		l.clientIDs[username][clientID] = true
	}
	delete(l.clientIDs, "")
	return l
}

func (l limits) allowsClientID(username, clientID string) bool {
	bound := l.clientIDs[username]
	return bound == nil || bound[clientID]
}

// apply turns the decision to admit a client into a refusal if a limit applies.
func (l limits) apply(r *engine.ConnectRequest, d engine.Decision) engine.Decision {
	switch {
	case d.Result != engine.Allow:
	case l.refusesEmpty && len(r.Password) == 0:
		return backend.Refused("the password is empty, and " + emptyPasswordKey + " is refuse")
	case !l.allowsClientID(r.Username, r.ClientID):
		return backend.Refused("the user is bound to another client ID")
	}
	return d
}
