package ctl

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func (s *session) authCommand() *cobra.Command {
	var client, user, topic, address string
	test := leaf("test", "Ask who would let a client in, and to which topic; the password is read from the terminal or the input", func(cmd *cobra.Command, _ []string) error {
		in := nodeapi.TestLoginJSONRequestBody{ClientId: client}
		for flag, to := range map[string]struct {
			value *string
			field **string
		}{"user": {&user, &in.Username}, "topic": {&topic, &in.Topic}, "address": {&address, &in.Address}} {
			if cmd.Flags().Changed(flag) {
				*to.field = to.value
			}
		}
		if in.Username != nil {
			password, err := readPassword(cmd.InOrStdin(), cmd.ErrOrStderr(), "password of "+Visible(user)+": ")
			if err != nil {
				return err
			}
			in.Password = &password
		}
		a, err := ask.Fetch[nodeapi.LoginTested](s.Control.TestLogin(cmd.Context(), in))
		if err != nil {
			return err
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), a.Raw)
		}
		return s.loginTested(cmd, a.Value)
	})
	f := test.Flags()
	f.StringVar(&user, "user", "", "user name of the client (`NAME`); without it the client gives none")
	f.StringVar(&client, "client", "", "client id (`ID`)")
	f.StringVar(&topic, "topic", "", "topic or filter that it may publish or subscribe to (`TOPIC`)")
	f.StringVar(&address, "address", "", "IP address of the client (`IP`)")
	f.StringVar(&s.where.User, "admin", "", "admin user for --url (`NAME[:PASSWORD]`): --user is that of the client here")
	return group("auth", "Logins of MQTT clients", test)
}

func (s *session) loginTested(cmd *cobra.Command, t nodeapi.LoginTested) error {
	p := s.printer(cmd, "QUESTION", "ANSWER", "BY", "TIME", "WHY")
	rows := func(question string, answers []nodeapi.AccessAnswer) error {
		for _, a := range answers {
			why := ""
			if a.Why != nil {
				why = *a.Why
			}
			if err := p.row(nil, question, a.Answer, a.By, fmt.Sprintf("%.1f ms", a.Milliseconds), why); err != nil {
				return err
			}
		}
		return nil
	}
	err := rows("login", t.Login)
	result := "the client is refused"
	switch {
	case t.Allowed && t.Superuser:
		result = "the client is let in as a superuser, whom no access rule holds"
	case t.Allowed:
		result = "the client is let in"
	}
	for _, topic := range []struct {
		action string
		tested *nodeapi.TopicTested
	}{{"publish", t.Publish}, {"subscribe", t.Subscribe}} {
		if topic.tested == nil || err != nil {
			continue
		}
		err = rows(topic.action, topic.tested.Answers)
		result += map[bool]string{true: ", may ", false: ", may not "}[topic.tested.Allowed] + topic.action
	}
	if err := errors.Join(err, p.end()); err != nil {
		return err
	}
	return s.say(cmd, "%s", result)
}

// readPassword asks for a password, which a terminal does not show; of a file or pipe it takes the
// first line.
func readPassword(in io.Reader, prompt io.Writer, question string) (string, error) {
	if file, ok := in.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		fmt.Fprint(prompt, question)
		password, err := term.ReadPassword(int(file.Fd()))
		fmt.Fprintln(prompt)
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		return string(password), nil
	}
	line, err := bufio.NewReader(io.LimitReader(in, 1<<20)).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", fmt.Errorf("read the password: %w", err)
	}
	return strings.TrimRight(line, "\r\n"), nil
}
