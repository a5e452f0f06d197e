package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

func (s *session) adminsCommand() *cobra.Command {
	const kind = "admin user"
	var tags string
	var role roleValue
	add := leaf("add <username> [password] [tags]", "Add an admin user", func(cmd *cobra.Command, args []string) error {
		u := v3.NewUser{Username: args[0], Tags: optional[string](tags), Role: optional[v3.Role](string(role))}
		if len(args) > 2 {
			if tags != "" {
				return errors.New("give the tags either as an argument or with --tags, not both")
			}
			u.Tags = &args[2]
		}
		var err error
		if u.Password, err = passwordArg(cmd, args, kind); err != nil {
			return err
		}
		if err := apiclient.Do(s.V3.CreateUser(cmd.Context(), u)); err != nil {
			return explain(kind, args[0], err)
		}
		return s.report(cmd, "added admin user %s", args[0])
	})
	add.Flags().StringVar(&tags, "tags", "", "free `TEXT` to show with the user; it does not limit permissions")
	add.Flags().Var(&role, "role", roleUsage)
	return group("admins", "Manage the admin users of the console and the APIs",
		leaf("list", "List admin users", func(cmd *cobra.Command, _ []string) error {
			a, err := apiclient.Fetch[[]v3.UserRow](s.V3.ListUsers(cmd.Context()))
			if err != nil {
				return err
			}
			roles, err := s.userRoles(cmd.Context())
			if err != nil {
				return err
			}
			p := s.table(cmd, "no admin users", "USER", "TAGS", "ROLE")
			for _, u := range a.Value {
				row := struct {
					v3.UserRow
					Role lacewing.Role `json:"role"`
				}{u, roles(u.Username)}
				if err := p.row(row, u.Username, u.Tags, row.Role); err != nil {
					return err
				}
			}
			return p.end()
		}),
		add,
		s.adminRoleCommand(),
		leaf("passwd <username> [password]", "Change the password of an admin user", func(cmd *cobra.Command, args []string) error {
			password, err := passwordArg(cmd, args, kind)
			if err != nil {
				return err
			}
			if err := apiclient.Do(s.Control.SetPassword(cmd.Context(), apiclient.Segment(args[0]), nodeapi.NewPassword{Password: password})); err != nil {
				return err
			}
			return s.report(cmd, "changed the password of admin user %s", args[0])
		}),
		withAliases(leaf("delete <username>", "Delete an admin user", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.V3.DeleteUser(cmd.Context(), apiclient.Segment(args[0]))); err != nil {
				return explain(kind, args[0], err)
			}
			return s.report(cmd, "deleted admin user %s", args[0])
		}), "del"),
	)
}

const apiKey = "API key"

func (s *session) apiKeysCommand() *cobra.Command {
	return withAliases(group("apikeys", "Manage API keys, which EMQ calls applications",
		leaf("list", "List API keys", func(cmd *cobra.Command, _ []string) error {
			a, err := apiclient.Fetch[[]v3.AppRow](s.V3.ListApps(cmd.Context()))
			if err != nil {
				return err
			}
			keys, err := s.keysByID(cmd.Context())
			if err != nil {
				return err
			}
			p := s.table(cmd, "no API keys", "ID", "NAME", "ENABLED", "EXPIRES", "DESCRIPTION", "ROLE", "TOPICS")
			for _, r := range a.Value {
				key := keys[r.AppId]
				row := struct {
					v3.AppRow
					Role   lacewing.Role   `json:"role"`
					Roles  []lacewing.Role `json:"roles"`
					Topics []string        `json:"topics,omitempty"`
				}{r, key.Role, key.Roles, key.Topics}
				if err := p.row(row, r.AppId, r.Name, r.Status, formatExpiry(r.Expired), r.Desc, joinRoles(key.Roles), describeTopics(key)); err != nil {
					return err
				}
			}
			return p.end()
		}),
		s.apiKeysAdd(),
		s.keyRoleCommand(),
		withAliases(leaf("show <id>", "Show an API key, including its secret", func(cmd *cobra.Command, args []string) error {
			fields, raw, err := s.lookupAPIKey(cmd.Context(), args[0])
			switch {
			case err != nil:
				return err
			case s.json:
				return printJSON(cmd.OutOrStdout(), raw)
			}
			return s.printFields(cmd, fields)
		}), "lookup"),
		leaf("update <id> <true|false>", "Enable (true) or disable (false) an API key", s.apiKeysUpdate),
		withAliases(leaf("delete <id>", "Delete an API key", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.V3.DelApp(cmd.Context(), apiclient.Segment(args[0]))); err != nil {
				return explain(apiKey, args[0], err)
			}
			return s.report(cmd, "deleted API key %s", args[0])
		}), "del"),
	), "mgmt")
}

func (s *session) apiKeysAdd() *cobra.Command {
	var secret, desc, expires string
	var secretFromInput bool
	var roles roleList
	var topics []string
	c := leaf("add <id> [name]", "Create an API key and print its secret", func(cmd *cobra.Command, args []string) (err error) {
		app := lacewing.NewApiKey{Id: args[0], Name: args[len(args)-1], Description: desc, Secret: secret, Topics: topics}
		switch {
		case len(roles) > 1:
			app.Roles = roles
		case len(roles) == 1:
			app.Role = roles[0]
		case len(topics) > 0:
			return errors.New("--topic needs --role backend or --role publisher")
		default:
			app.Role = lacewing.RoleAdmin
		}
		if expires != "" {
			at, err := parseExpiry(expires)
			if err != nil {
				return err
			}
			if at > 0 && at <= time.Now().Unix() {
				return fmt.Errorf("--expires %s is in the past, so the key would never work; a duration needs a unit, as in 90d", expires)
			}
			if at > 0 {
				app.Expires = new(time.Unix(at, 0).UTC())
			}
		}
		if secretFromInput {
			if secret, err = readNewSecret(cmd, fmt.Sprintf("secret for API key %q", args[0])); err != nil {
				return err
			}
			app.Secret = secret
		}
		a, err := apiclient.Fetch[lacewing.ApiKeySecret](s.Lacewing.CreateApiKey(cmd.Context(), app))
		switch {
		case err != nil:
			return explain(apiKey, args[0], err)
		case secretFromInput: // printing the secret would defeat the hidden prompt
			return s.report(cmd, "added API key %s", args[0])
		case s.json:
			return printJSON(cmd.OutOrStdout(), a.Raw)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "AppSecret: %s\n", a.Value.Secret) // scripts parse this line
		return err
	})
	f := c.Flags()
	f.StringVar(&secret, "secret", "", "use this `SECRET` instead of a generated one")
	f.BoolVar(&secretFromInput, "secret-stdin", false, "read the secret from a prompt or from standard input")
	f.Var(&roles, "role", "`ROLES` that limit access, separated by commas: viewer, publisher, backend, provisioner, operator or admin (default admin)")
	f.StringArrayVar(&topics, "topic", nil, topicUsage)
	f.StringVar(&desc, "desc", "", "description of the key (`TEXT`)")
	f.StringVar(&expires, "expires", "", "`TIME` at which the key expires: a duration such as 30d, a date, or Unix seconds")
	c.MarkFlagsMutuallyExclusive("secret", "secret-stdin")
	return withAliases(c, "insert", "create")
}

func (s *session) apiKeysUpdate(cmd *cobra.Command, args []string) error {
	enabled, err := strconv.ParseBool(args[1])
	if err != nil {
		return fmt.Errorf("%q is not true or false", args[1])
	}
	if err := apiclient.Do(s.Lacewing.UpdateApiKey(cmd.Context(), apiclient.Segment(args[0]), lacewing.ApiKeyChange{Enabled: &enabled})); err != nil {
		return explain(apiKey, args[0], err)
	}
	if enabled {
		return s.report(cmd, "enabled API key %s", args[0])
	}
	return s.report(cmd, "disabled API key %s", args[0])
}

// lookupAPIKey returns the fields of an API key, both decoded and as JSON.
func (s *session) lookupAPIKey(ctx context.Context, id string) (fields map[string]any, raw []byte, err error) {
	a, err := apiclient.Fetch[any](s.V3.LookupApp(ctx, apiclient.Segment(id)))
	if err != nil {
		return nil, nil, err
	}
	fields, ok := a.Value.(map[string]any)
	if !ok { // the API answers with an empty list
		return nil, nil, fmt.Errorf("API key %q does not exist", id)
	}
	return fields, a.Raw, nil
}

// credentialAPI is the API of a plugin that stores MQTT passwords.
type credentialAPI struct {
	plugin      string
	kind        string // what a password belongs to: "user" or "client ID"
	arg, column string
	list        func(ctx context.Context) (*http.Response, error)
	stored      lacewing.DeviceUserKind
	add         func(ctx context.Context, name, password string) (*http.Response, error)
}

func (s *session) usersCommand() *cobra.Command {
	return group("users", "Manage the usernames and passwords of MQTT clients", s.credentialCommands(credentialAPI{
		plugin: "auth_username", kind: "user", arg: "<username>", column: "USER", stored: lacewing.DeviceUsersByUsername,
		list: func(ctx context.Context) (*http.Response, error) { return s.V3.ListUsername(ctx) },
		add: func(ctx context.Context, name, password string) (*http.Response, error) {
			return s.V3.AddUsername(ctx, v3.UsernameCredentials{Username: name, Password: password})
		},
	})...)
}

func (s *session) clientidCommand() *cobra.Command {
	return group("clientid", "Manage passwords that belong to MQTT client IDs", s.credentialCommands(credentialAPI{
		plugin: "auth_clientid", kind: "client ID", arg: "<clientid>", column: "CLIENT", stored: lacewing.DeviceUsersByClientID,
		list: func(ctx context.Context) (*http.Response, error) { return s.V3.ListClientid(ctx) },
		add: func(ctx context.Context, name, password string) (*http.Response, error) {
			return s.V3.AddClientid(ctx, v3.ClientidCredentials{Clientid: name, Password: password})
		},
	})...)
}

// credentialCommands returns the commands list, add, update and delete for a plugin's passwords.
func (s *session) credentialCommands(api credentialAPI) []*cobra.Command {
	return []*cobra.Command{
		leaf("list", "List "+api.kind+"s", func(cmd *cobra.Command, _ []string) error {
			a, err := apiclient.Fetch[[]string](api.list(cmd.Context()))
			if err != nil {
				return requirePlugin(api.plugin, err)
			}
			sources, columns := s.fetchFileUsers(cmd, api.stored), []string{api.column}
			if len(sources) > 0 {
				columns = append(columns, "SOURCE")
			}
			p := s.table(cmd, "no "+api.kind+"s", columns...)
			for _, name := range a.Value {
				if err := p.row(name, []any{name, cmp.Or(sources[name], "stored")}[:len(columns)]...); err != nil {
					return err
				}
			}
			return p.end()
		}),
		s.addCredential(api),
		withAliases(s.updateCredential(api), "passwd"),
		withAliases(s.deleteCredential(api), "del"),
	}
}

// fetchFileUsers describes the source of each user of a password file. A failure only omits that column.
func (s *session) fetchFileUsers(cmd *cobra.Command, kind lacewing.DeviceUserKind) map[string]string {
	sources, params := map[string]string{}, &lacewing.ListDeviceUsersParams{Kind: &kind, Limit: new(1000)}
	for {
		a, _ := apiclient.Fetch[lacewing.DeviceUsers](s.Lacewing.ListDeviceUsers(cmd.Context(), params))
		for _, u := range a.Value.Items {
			if u.HidesStoredUser {
				sources[u.Name] = u.File + " (read-only, hides a stored user)"
			} else if u.File != "" {
				sources[u.Name] = u.File + " (read-only)"
			}
		}
		if params.Cursor = &a.Value.Next; a.Value.Next == "" || a.Value.File == "" {
			return sources
		}
	}
}
