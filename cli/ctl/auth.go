package ctl

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) authCommand() *cobra.Command {
	var clientID, user, topic, address, listener string
	test := leaf("test", "Test a client's login and its access to a topic", func(cmd *cobra.Command, _ []string) error {
		in := nodeapi.TestLoginJSONRequestBody{ClientId: clientID}
		for flag, to := range map[string]struct {
			value *string
			field **string
		}{"user": {&user, &in.Username}, "topic": {&topic, &in.Topic}, "address": {&address, &in.Address}, "listener": {&listener, &in.Listener}} {
			if cmd.Flags().Changed(flag) {
				*to.field = to.value
			}
		}
		if in.Username != nil {
			password, err := readSecret(cmd, fmt.Sprintf("password for user %q", user))
			if err != nil {
				return err
			}
			in.Password = &password
		}
		a, err := apiclient.Fetch[nodeapi.LoginTested](s.Control.TestLogin(cmd.Context(), in))
		return s.show(cmd, a.Raw, err, func() error { return s.printLoginTest(cmd, a.Value) })
	})
	f := test.Flags()
	f.StringVar(&user, "user", "", "`USERNAME` of the client; omit it to test an anonymous client")
	f.StringVar(&clientID, "client", "", "client `ID`")
	f.StringVar(&topic, "topic", "", "`TOPIC` name or filter to test for publishing and subscribing")
	f.StringVar(&address, "address", "", "`IP` address of the client")
	f.StringVar(&listener, "listener", "", "`NAME` of the client's listener, such as 'mqtt:tcp external'")
	f.StringVar(&s.where.User, "admin", "", "admin user for --url, as `NAME[:PASSWORD]` (in this command, --user is the MQTT username)")
	return group("auth", "Test the authentication of MQTT clients", test)
}

func (s *session) printLoginTest(cmd *cobra.Command, t nodeapi.LoginTested) error {
	p := s.table(cmd, "", "CHECK", "RESULT", "DECIDED BY", "TIME", "REASON")
	rows := func(check string, answers []nodeapi.AccessAnswer) error {
		for _, a := range answers {
			why := ""
			if a.Why != nil {
				why = *a.Why
			}
			if err := p.row(nil, check, a.Answer, a.By, fmt.Sprintf("%.1f ms", a.Milliseconds), why); err != nil {
				return err
			}
		}
		return nil
	}
	err := rows("login", t.Login)
	result := "the login is refused"
	switch {
	case t.Allowed && t.Superuser:
		result = "the login is accepted as a superuser, to whom access rules do not apply"
	case t.Allowed:
		result = "the login is accepted"
	}
	for _, topic := range []struct {
		action string
		tested *nodeapi.TopicTested
	}{{"publish", t.Publish}, {"subscribe", t.Subscribe}} {
		if topic.tested == nil || err != nil {
			continue
		}
		err = rows(topic.action, topic.tested.Answers)
		result += "; " + topic.action + describeVerdict(topic.tested)
	}
	if err := errors.Join(err, p.end()); err != nil {
		return err
	}
	return s.report(cmd, "%s", result)
}

func describeVerdict(t *nodeapi.TopicTested) string {
	switch {
	case t.DependsOn != nil:
		return " depends on " + *t.DependsOn
	case !t.Allowed:
		return " is denied"
	}
	text := " is allowed"
	if len(t.Parts) > 0 {
		text += " only for " + strings.Join(t.Parts, ", ")
	}
	if len(t.Withheld) > 0 {
		text += ", except for " + strings.Join(t.Withheld, ", ")
	}
	return text
}
